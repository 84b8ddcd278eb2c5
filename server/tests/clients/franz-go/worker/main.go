// Share consumers that queues/workers.py controls, one per connection. That file describes the commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

var statuses = map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew}

type worker struct {
	client  *kgo.Client
	held    []*kgo.Record
	refusal atomic.Pointer[error]
}

func (w *worker) open(bootstrap, group, topic, limit string) error {
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, result := range results {
				if result.Err != nil {
					w.refusal.Store(&result.Err)
				}
			}
		})}
	records, err := strconv.Atoi(limit)
	if err != nil {
		return err
	}
	if records > 0 {
		options = append(options, kgo.ShareMaxRecords(int32(records)), kgo.ShareMaxRecordsStrict())
	}
	w.client, err = kgo.NewClient(options...)
	return err
}

func (w *worker) poll() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	fetches := w.client.PollFetches(ctx)
	w.held = fetches.Records()
	if err := fetches.Err(); len(w.held) == 0 && !errors.Is(err, context.DeadlineExceeded) {
		return "", err
	}
	var words []string
	for _, record := range w.held {
		words = append(words, fmt.Sprintf("%d:%d:%s", record.Offset, record.DeliveryCount(), record.Value))
	}
	return strings.Join(words, " "), nil
}

func (w *worker) acknowledge(types []string) (string, error) {
	w.refusal.Store(nil)
	for index, name := range types {
		w.held[index].Ack(statuses[name])
	}
	if len(types) == 0 {
		w.client.MarkAcks(kgo.AckAccept)
	}
	err := w.client.FlushAcks(context.Background())
	refusal := w.refusal.Load()
	if refusal == nil {
		return "0", err
	}
	if known, ok := errors.AsType[*kerr.Error](*refusal); ok {
		return fmt.Sprint(known.Code), err
	}
	return "-1", err
}

func (w *worker) run(words []string) (reply string, err error) {
	switch words[0] {
	case "open":
		err = w.open(words[1], words[2], words[3], words[5])
	case "poll":
		return w.poll()
	case "acknowledge":
		return w.acknowledge(words[1:])
	case "producer":
		w.client, err = kgo.NewClient(kgo.SeedBrokers(strings.Split(words[1], ",")...))
	case "produce":
		err = w.client.ProduceSync(context.Background(), &kgo.Record{Topic: words[1], Value: []byte(words[2])}).FirstErr()
	case "close":
		w.client.Close()
	default:
		err = fmt.Errorf("unknown command %s", words[0])
	}
	return "", err
}

func serve(connection net.Conn) {
	defer connection.Close()
	var w worker
	for lines := bufio.NewScanner(connection); lines.Scan(); {
		if reply, err := w.run(strings.Fields(lines.Text())); err != nil {
			fmt.Fprintf(connection, "error %q\n", err)
		} else {
			fmt.Fprintln(connection, "ok", reply)
		}
	}
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	for {
		connection, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go serve(connection)
	}
}
