package rocks

// This file tells a read that has failed once from data that can't be read any more.

// failedRead is a read that RocksDB has answered with an error.
type failedRead struct {
	// repeat does it again, on the newest state.
	repeat func() error
}

// noteFailedGet remembers a point read that has failed.
func (n *DB) noteFailedGet(cf int, key string) {
	n.noteFailedRead(func() error {
		_, err := n.Get(cf, nil, []byte(key), nil)
		return err
	})
}

// noteFailedScan remembers a scan that has failed. [lo, hi) is the part that it has not read.
func (n *DB) noteFailedScan(cf int, lo, hi []byte, flags int) {
	n.noteFailedRead(func() error {
		sc := n.NewScan(cf, nil, lo, hi, flags, nil)
		defer sc.Close()
		_, err := sc.Drain(MaxFill)
		return err
	})
}

func (n *DB) noteFailedRead(repeat func() error) {
	n.failedRead.Store(&failedRead{repeat})
	select {
	case n.readFailed <- struct{}{}:
	default:
	}
}

// ReadFailed returns a channel that gets a value when a read of a database has failed. DB.Damage then tells whether
// it still does. The channel is for one receiver.
func (s *Shared) ReadFailed() <-chan struct{} { return s.readFailed }

// Damage repeats the last read that has failed, and returns its error if it fails again. It returns nil at no cost if
// no read has failed since the last call that returned nil.
func (n *DB) Damage() error {
	last := n.failedRead.Load()
	if last == nil {
		return nil
	}
	err := last.repeat()
	n.damaged.Store(err != nil)
	if err == nil {
		n.failedRead.CompareAndSwap(last, nil) // another read may have failed meanwhile
	}
	return err
}
