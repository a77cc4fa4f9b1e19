package main

import (
	"errors"
	"io"
	"math"
	"math/rand"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// network connects members in memory. A member's port is its index plus one.
type network struct {
	hosts []*host
	// The members from this index on lose their link to the others.
	healthy       int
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
	if h.isDown.Load() && (h.index < h.healthy) != (number-1 < h.healthy) {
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
	if index, _ := strconv.Atoi(node.Name); h.index < h.healthy && index < h.healthy {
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

func sleep(random *rand.Rand, millis, jitter float64) {
	time.Sleep(time.Duration(millis * (1 + jitter*(2*random.Float64()-1)) * float64(time.Millisecond)))
}

// run starts a cluster and applies the faults. It returns whether a healthy member reported another as failed.
func run(random *rand.Rand, size, healthy int, faults func(n *network)) bool {
	n := &network{hosts: make([]*host, size), healthy: healthy}
	for i := range n.hosts {
		n.hosts[i] = &host{n, i, make(chan *memberlist.Packet, 256), make(chan net.Conn, 64)}
	}
	for i, h := range n.hosts {
		sleep(random, 1000, 0.5)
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
	sleep(random, 5500, 0.1)

	faults(n)
	return n.wrong.Load()
}

func flap(seed int, random *rand.Rand) bool {
	return run(random, 5, 4, func(n *network) {
		down, up, jitter := 6000.0, 300.0, float64(random.Intn(2))/2
		if seed%2 == 0 {
			down, up = 400, 100
		}
		for elapsed := 0.0; elapsed < 60_000; elapsed += down + up {
			n.isDown.Store(true)
			sleep(random, down, jitter)
			n.isDown.Store(false)
			sleep(random, up, jitter)
		}
		sleep(random, 10_000, 0)
	})
}

func outage(_ int, random *rand.Rand) bool {
	return run(random, 9, 6, func(n *network) {
		n.isDown.Store(true)
		sleep(random, 3000*math.Pow(20, random.Float64()), 0)
		n.isDown.Store(false)
		sleep(random, 60_000, 0)
	})
}

// countWrong runs all clusters at once, because memberlist uses the real clock.
func countWrong(isWrong func(seed int, random *rand.Rand) bool) float64 {
	var failed atomic.Int32
	var runs sync.WaitGroup
	for seed := 1; seed <= 200; seed++ {
		runs.Go(func() {
			if isWrong(seed, rand.New(rand.NewSource(int64(seed)))) {
				failed.Add(1)
			}
		})
	}
	runs.Wait()
	return float64(failed.Load())
}

func flapping(figures map[string]float64) {
	figures["false failures, flapping link"] = countWrong(flap)
	figures["false failures, zone outage"] = countWrong(outage)
}
