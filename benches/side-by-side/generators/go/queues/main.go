// The load generator of `bench queues`. It uses partition 0 and a new share group, and prints one JSON object.
//
//	queues fill  BOOTSTRAP TOPIC RECORDS                                  100-byte records in 16 KiB batches
//	queues drain BOOTSTRAP TOPIC WORKERS DURATION_MS RECORDS BROKER_PID   ends at the duration or the record count
//	queues live  BOOTSTRAP TOPIC WORKERS DURATION_MS PER_SECOND           produce-to-delivery latency
//
// One more argument follows: the longest wait of a fetch, in ms.
// A worker has one fetch in flight, which accepts the records of the previous one, as Java's share consumer does.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"jangbu/benches/cli"
)

const (
	recordBytes = 100
	leadIn      = 300 * time.Millisecond
	// The latency of one in so many records is kept.
	sampling = 16
	// Three heartbeats, after which every worker has its assignment.
	joinWait = 3 * time.Second
	// Enough for the 500 records of a fetch. Kafka is slower on a backlog with the default of 50 MiB.
	fetchBytes = 128 << 10
)

type result map[string]float64

var (
	ctx              = context.Background()
	began            = time.Now()
	check            = cli.Check
	bootstrap, topic string
	// Larger than a batch, so that batches do not compress at rest.
	pool = make([]byte, 1<<16*recordBytes)
)

func argument(index int) int { return cli.Number(os.Args[4+index]) }

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(bootstrap), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics())...)
	check(err)
	return client
}

func produce(client *kgo.Client, number int, key []byte) {
	value := pool[number*recordBytes%len(pool):][:recordBytes]
	client.Produce(ctx, &kgo.Record{Key: key, Value: value}, func(_ *kgo.Record, err error) { check(err) })
}

func fill(records int) result {
	client := connect(kgo.ProducerBatchMaxBytes(16<<10), kgo.ManualFlushing(), kgo.MaxBufferedRecords(1<<16),
		kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(32))
	for number := 1; number <= records; number++ {
		if produce(client, number, nil); number%50_000 == 0 || number == records {
			check(client.Flush(ctx))
		}
	}
	return result{}
}

// cpu reads the clock of clock_getcpuclockid(3), in seconds.
func cpu(pid int) float64 {
	var spec syscall.Timespec
	if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(^pid<<3|2), uintptr(unsafe.Pointer(&spec)), 0); errno != 0 {
		check(errno)
	}
	return float64(spec.Nano()) / 1e9
}

func newGroup(reset string) string {
	group, request := rand.Text(), kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: &reset}},
	}}
	response, err := request.RequestWith(ctx, connect())
	check(err)
	check(kerr.ErrorForCode(response.Resources[0].ErrorCode))
	return group
}

// startWorkers returns once each worker has received records, or joinWait after the first.
// It counts confirmed acknowledgements until `stop`.
func startWorkers(count int, reset string, each func(*kgo.Record)) (confirmed *atomic.Int64, stop func()) {
	var joined, ended sync.WaitGroup
	group, fetchWait := newGroup(reset), time.Duration(cli.Number(os.Args[len(os.Args)-1]))*time.Millisecond
	running, cancel := context.WithCancel(ctx)
	starting, start := context.WithCancel(ctx)
	confirmed = new(atomic.Int64)
	joined.Add(count)
	for range count {
		var pending atomic.Int64
		client := connect(kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.MaxConcurrentFetches(0), kgo.FetchMaxWait(fetchWait),
			kgo.FetchMaxBytes(fetchBytes), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
				if !results.Ok() && running.Err() == nil {
					check(fmt.Errorf("an acknowledgement failed: %v", results))
				}
				confirmed.Add(pending.Swap(0))
			}))
		ended.Go(func() {
			defer client.Close()
			for first := true; ; first = false {
				fetches := client.PollFetches(running)
				if running.Err() != nil {
					return
				}
				check(fetches.Err())
				fetches.EachRecord(each)
				pending.Add(int64(fetches.NumRecords()))
				if first {
					client.MarkAcks(kgo.AckAccept)
					check(client.FlushAcks(ctx))
					joined.Done()
					time.AfterFunc(joinWait, start)
					<-starting.Done()
				}
			}
		})
	}
	go func() { joined.Wait(); start() }()
	<-starting.Done()
	return confirmed, func() { cancel(); ended.Wait() }
}

func drain(workers int, duration time.Duration, records int64, broker int) result {
	confirmed, stop := startWorkers(workers, "earliest", func(*kgo.Record) {})
	defer stop()
	wait := func(duration time.Duration, records int64) {
		for start := time.Now(); time.Since(start) < duration && confirmed.Load() < records; {
			time.Sleep(5 * time.Millisecond)
		}
	}
	wait(leadIn, records/10)
	start, before, brokerCPU, clientCPU := time.Now(), confirmed.Load(), cpu(broker), cpu(0)
	wait(duration, records)
	seconds, count := time.Since(start).Seconds(), float64(confirmed.Load()-before)
	if count == 0 {
		check(fmt.Errorf("no acknowledgement was timed"))
	}
	return result{"per_s": count / seconds, "broker_us": (cpu(broker) - brokerCPU) * 1e6 / count, "client_cores": (cpu(0) - clientCPU) / seconds}
}

// live measures from the time at which a record was due, so a producer that falls behind counts too.
func live(workers int, duration time.Duration, perSecond int) result {
	producer, total := connect(), int((leadIn+duration).Seconds()*float64(perSecond))
	samples := make(chan time.Duration, total/sampling+1)
	var joined atomic.Bool
	go func() {
		for ; !joined.Load(); time.Sleep(5 * time.Millisecond) {
			produce(producer, 0, nil)
		}
	}()
	_, stop := startWorkers(workers, "latest", func(record *kgo.Record) {
		if len(record.Key) > 0 {
			samples <- time.Since(began) - time.Duration(binary.BigEndian.Uint64(record.Key))
		}
	})
	defer stop()
	joined.Store(true)
	start, sampled := time.Since(began), 0
	for number := range total {
		var key []byte
		if due := start + time.Duration(number)*time.Second/time.Duration(perSecond); number%sampling == 0 {
			if time.Sleep(due - time.Since(began)); due >= start+leadIn {
				key = binary.BigEndian.AppendUint64(nil, uint64(due))
				sampled++
			}
		}
		produce(producer, number, key)
	}
	all := make([]float64, sampled)
	for index := range all {
		all[index] = (<-samples).Seconds() * 1e3
	}
	slices.Sort(all)
	return result{"p50_ms": all[sampled/2], "p99_ms": all[sampled*99/100]}
}

func main() {
	if len(os.Args) < 5 {
		check(fmt.Errorf("usage: queues COMMAND BOOTSTRAP TOPIC NUMBER..."))
	}
	bootstrap, topic = os.Args[2], os.Args[3]
	rand.Read(pool)
	switch os.Args[1] {
	case "fill":
		cli.Print(fill(argument(0)))
	case "drain":
		cli.Print(drain(argument(0), time.Duration(argument(1))*time.Millisecond, int64(argument(2)), argument(3)))
	case "live":
		cli.Print(live(argument(0), time.Duration(argument(1))*time.Millisecond, argument(2)))
	default:
		check(fmt.Errorf("unknown command %s", os.Args[1]))
	}
}
