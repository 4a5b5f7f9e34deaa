// Package wire is the protocol and the replica of the benchmark of a whole node. A write is an id, a length and a value.
// A response is the id.
package wire

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
)

const (
	bufferSize = 64 << 10
	idSize     = 8
	headerSize = idSize + 4
)

// A Write is a message to a replica.
type Write struct {
	ID    uint64
	Value []byte
}

// Size returns the write's size on the wire.
func (w Write) Size() int { return headerSize + len(w.Value) }

// Conn is a node's end of a connection. One goroutine may write while another reads.
type Conn struct {
	io.Closer
	in  *bufio.Reader
	out *bufio.Writer
	ids []uint64
}

// NewConn adds buffers to a connection.
func NewConn(c net.Conn) *Conn {
	return &Conn{Closer: c, in: bufio.NewReaderSize(c, bufferSize), out: bufio.NewWriterSize(c, bufferSize)}
}

// Buffer queues a write. Flush returns any error.
func (c *Conn) Buffer(w Write) {
	header := binary.LittleEndian.AppendUint64(c.out.AvailableBuffer(), w.ID)
	c.out.Write(binary.LittleEndian.AppendUint32(header, uint32(len(w.Value))))
	c.out.Write(w.Value)
}

// Flush sends what is buffered.
func (c *Conn) Flush() error { return c.out.Flush() }

// Responses waits for a response, and returns the ids of all that have arrived. They are valid until the next call.
func (c *Conn) Responses() ([]uint64, error) {
	for c.ids = c.ids[:0]; len(c.ids) == 0 || c.in.Buffered() >= idSize; c.in.Discard(idSize) {
		id, err := c.in.Peek(idSize)
		if err != nil {
			return nil, err
		}
		c.ids = append(c.ids, binary.LittleEndian.Uint64(id))
	}
	return c.ids, nil
}

// Serve acks each write and discards its value, until the connection breaks. It flushes whenever it has no more input.
func Serve(conn net.Conn) {
	c := NewConn(conn)
	for {
		if c.in.Buffered() < headerSize && c.Flush() != nil {
			return
		}
		header, err := c.in.Peek(headerSize)
		if err != nil {
			return
		}
		c.out.Write(header[:idSize])
		if _, err := c.in.Discard(headerSize + int(binary.LittleEndian.Uint32(header[idSize:]))); err != nil {
			return
		}
	}
}
