package main

import (
	"errors"
	"io"
	"math/rand"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const flapper = 4

// network connects five members in memory. A member's port is its index plus one.
type network struct {
	hosts         [flapper + 1]*host
	isDown, wrong atomic.Bool
}

// host is one member's transport and event delegate.
type host struct {
	*network
	index   int
	packets chan *memberlist.Packet
	streams chan net.Conn
}

// reach returns nil while the link to the address is down.
func (h *host) reach(to string) *host {
	_, port, _ := net.SplitHostPort(to)
	number, _ := strconv.Atoi(port)
	if h.isDown.Load() && (h.index == flapper || number-1 == flapper) {
		return nil
	}
	return h.hosts[number-1]
}

func (h *host) WriteTo(b []byte, to string) (time.Time, error) {
	if peer := h.reach(to); peer != nil {
		from := &net.UDPAddr{IP: address(1), Port: h.index + 1}
		select {
		case peer.packets <- &memberlist.Packet{Buf: append([]byte{}, b...), From: from, Timestamp: time.Now()}:
		default:
		}
	}
	return time.Now(), nil
}

func (h *host) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	peer := h.reach(to)
	if peer == nil {
		time.Sleep(timeout)
		return nil, errors.New("timed out")
	}
	near, far := net.Pipe()
	peer.streams <- far
	return near, nil
}

func (h *host) NotifyLeave(node *memberlist.Node) {
	if h.index != flapper && node.Name != strconv.Itoa(flapper) {
		h.wrong.Store(true)
	}
}

func (h *host) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return address(1), h.index + 1, nil
}
func (h *host) PacketCh() <-chan *memberlist.Packet { return h.packets }
func (h *host) StreamCh() <-chan net.Conn           { return h.streams }
func (h *host) Shutdown() error                     { return nil }
func (h *host) NotifyJoin(*memberlist.Node)         {}
func (h *host) NotifyUpdate(*memberlist.Node)       {}

// flap returns whether a healthy member reported another as failed.
func flap(seed int) bool {
	random := rand.New(rand.NewSource(int64(seed)))
	sleep := func(millis, jitter float64) {
		time.Sleep(time.Duration(millis * (1 + jitter*(2*random.Float64()-1)) * float64(time.Millisecond)))
	}
	n := &network{}
	for i := range n.hosts {
		n.hosts[i] = &host{n, i, make(chan *memberlist.Packet, 256), make(chan net.Conn, 64)}
	}
	for i, h := range n.hosts {
		sleep(1000, 0.5)
		config := memberlist.DefaultLANConfig()
		config.Name, config.Transport, config.Events, config.LogOutput = strconv.Itoa(i), h, h, io.Discard
		config.EnableCompression = false
		list, err := memberlist.Create(config)
		if err == nil && i > 0 {
			_, err = list.Join([]string{"10.0.0.1:1"})
		}
		if err != nil {
			panic(err)
		}
		defer list.Shutdown()
	}
	sleep(5500, 0.1)

	down, up, jitter := 6000.0, 300.0, float64(random.Intn(2))/2
	if seed%2 == 0 {
		down, up = 400, 100
	}
	for elapsed := 0.0; elapsed < 60_000; elapsed += down + up {
		n.isDown.Store(true)
		sleep(down, jitter)
		n.isDown.Store(false)
		sleep(up, jitter)
	}
	sleep(10_000, 0)
	return n.wrong.Load()
}

// flapping runs all clusters at once, because memberlist uses the real clock.
func flapping(figures map[string]float64) {
	var failed atomic.Int32
	var runs sync.WaitGroup
	for seed := 1; seed <= 200; seed++ {
		runs.Go(func() {
			if flap(seed) {
				failed.Add(1)
			}
		})
	}
	runs.Wait()
	figures["runs with a false failure"] = float64(failed.Load())
}
