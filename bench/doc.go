// Package bench compares package waitlist with the code in package baselines.
// The script run prints the tables; RESULTS.md describes the method.
package bench
