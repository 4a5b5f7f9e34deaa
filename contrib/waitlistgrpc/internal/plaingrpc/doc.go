// Package plaingrpc tests package fanout in a program that uses gRPC without package waitlistgrpc.
package plaingrpc
