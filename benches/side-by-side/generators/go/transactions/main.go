// The load generator of `bench transactions` and `bench aborts`. It prints one JSON object.
//
//	transactions create  BOOTSTRAP TOPIC PARTITIONS
//	transactions delete  BOOTSTRAP TOPIC
//	transactions stream  BOOTSTRAP TOPIC PARTITIONS DURATION_MS COMMIT_MS   1 KiB records; COMMIT_MS 0 is idempotent only
//	transactions commit  BOOTSTRAP TOPIC PRODUCERS DURATION_MS              small transactions
//	transactions abort   BOOTSTRAP TOPIC PRODUCERS COUNT                    the same, aborted
//	transactions visible BOOTSTRAP TOPIC PARTITIONS                         counts what read_committed returns
//
// A small transaction writes a 100-byte record to each of partitions 0 and 1.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"jangbu/benches/cli"
)

const streamRecordBytes, smallRecordBytes = 1024, 100

type result map[string]float64

var (
	ctx              = context.Background()
	bootstrap, topic string
)

var check = cli.Check

func argument(index int) int { return cli.Number(os.Args[4+index]) }

func milliseconds(index int) time.Duration { return time.Duration(argument(index)) * time.Millisecond }

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(bootstrap), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))...)
	check(err)
	return client
}

func randomBytes(count int) []byte {
	bytes := make([]byte, count)
	_, err := rand.Read(bytes)
	check(err)
	return bytes
}

// writeEach writes the value to the first partitions and waits for the acknowledgements.
func writeEach(client *kgo.Client, partitions int, value []byte) {
	records := make([]*kgo.Record, partitions)
	for index := range records {
		records[index] = &kgo.Record{Partition: int32(index), Value: value}
	}
	check(client.ProduceSync(ctx, records...).FirstErr())
}

func create(partitions int) result {
	request, wanted := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
	wanted.Topic, wanted.NumPartitions, wanted.ReplicationFactor = topic, int32(partitions), 1
	request.Topics = append(request.Topics, wanted)
	response, err := request.RequestWith(ctx, connect())
	check(err)
	check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	return result{}
}

func remove() result {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames, request.Topics = []string{topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	response, err := request.RequestWith(ctx, connect())
	check(err)
	check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	return result{}
}

func stream(partitions int, duration, commitEvery time.Duration) result {
	var options []kgo.Opt
	if commitEvery > 0 {
		options = append(options, kgo.TransactionalID(topic))
	}
	client, commits := connect(options...), 0
	// period runs the body, in a transaction if there are any.
	period := func(body func()) {
		if commitEvery == 0 {
			body()
			return
		}
		check(client.BeginTransaction())
		body()
		check(client.EndTransaction(ctx, kgo.TryCommit))
		commits++
	}
	// Larger than a batch, so that batches do not compress at rest.
	pool := randomBytes(4096 * streamRecordBytes)
	period(func() { writeEach(client, partitions, pool[:streamRecordBytes]) })
	start, records, length := time.Now(), 0, duration
	if commits = 0; commitEvery > 0 {
		length = commitEvery
	}
	// Commits start on a fixed schedule, so the time that one takes counts toward the next interval.
	for end := start.Add(length); time.Since(start) < duration; end = end.Add(length) {
		period(func() {
			for first := records; records == first || records%64 != 0 || time.Now().Before(end); records++ {
				value := pool[records%4096*streamRecordBytes:][:streamRecordBytes]
				client.Produce(ctx, &kgo.Record{Partition: int32(records % partitions), Value: value}, func(_ *kgo.Record, err error) { check(err) })
			}
			check(client.Flush(ctx))
		})
	}
	seconds := time.Since(start).Seconds()
	return result{"mb_per_s": float64(records) * streamRecordBytes / 1e6 / seconds, "commits_per_s": float64(commits) / seconds}
}

// small runs one untimed transaction per producer, and then more while `more` holds for the time since the start.
func small(producers int, end kgo.TransactionEndTry, more func(time.Duration) bool) result {
	value := randomBytes(smallRecordBytes)
	transact := func(client *kgo.Client) {
		check(client.BeginTransaction())
		writeEach(client, 2, value)
		check(client.EndTransaction(ctx, end))
	}
	var group sync.WaitGroup
	clients, latencies := make([]*kgo.Client, producers), make([][]time.Duration, producers)
	for index := range clients {
		clients[index] = connect(kgo.TransactionalID(fmt.Sprintf("%s-%d", topic, index)))
		group.Go(func() { transact(clients[index]) })
	}
	group.Wait()
	start := time.Now()
	for index, client := range clients {
		group.Go(func() {
			for began := time.Now(); more(began.Sub(start)); began = time.Now() {
				transact(client)
				latencies[index] = append(latencies[index], time.Since(began))
			}
		})
	}
	group.Wait()
	seconds, all := time.Since(start).Seconds(), slices.Concat(latencies...)
	if len(all) == 0 {
		check(fmt.Errorf("no transaction was timed"))
	}
	slices.Sort(all)
	return result{"per_s": float64(len(all)) / seconds, "p50_ms": all[len(all)/2].Seconds() * 1e3, "p99_ms": all[len(all)*99/100].Seconds() * 1e3}
}

// visible appends an empty record to each partition, and counts the committed records before those.
func visible(partitions int) result {
	client, count := connect(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond)), 0
	writeEach(client, partitions, nil)
	for partitions > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Value) == 0 {
				partitions--
			} else {
				count++
			}
		})
	}
	return result{"records": float64(count)}
}

func run(verb string) result {
	switch verb {
	case "create":
		return create(argument(0))
	case "delete":
		return remove()
	case "stream":
		return stream(argument(0), milliseconds(1), milliseconds(2))
	case "commit":
		duration := milliseconds(1)
		return small(argument(0), kgo.TryCommit, func(elapsed time.Duration) bool { return elapsed < duration })
	case "abort":
		var left atomic.Int64
		left.Store(int64(argument(1) - argument(0)))
		return small(argument(0), kgo.TryAbort, func(time.Duration) bool { return left.Add(-1) >= 0 })
	case "visible":
		return visible(argument(0))
	}
	check(fmt.Errorf("unknown command %s", verb))
	return nil
}

func main() {
	if len(os.Args) < 4 {
		check(fmt.Errorf("usage: transactions COMMAND BOOTSTRAP TOPIC [NUMBER...]"))
	}
	bootstrap, topic = os.Args[2], os.Args[3]
	cli.Print(run(os.Args[1]))
}
