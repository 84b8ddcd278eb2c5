// The franz-go side of ../../security.
//
//	secure round-trip                                   logs in as the JSON on standard input says, produces and consumes
//	secure matrix JANGBU KAFKA ADMIN_PASSWORD PASSWORD  compares the two brokers' authorization (matrix.go)
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type login struct{ Bootstrap, Topic, Mechanism, User, Secret, CA, Cert, Key string }

func (l login) tls() *tls.Config {
	if l.CA == "" {
		return nil
	}
	authority, err := os.ReadFile(l.CA)
	check(err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if l.Cert != "" {
		pair, err := tls.LoadX509KeyPair(l.Cert, l.Key)
		check(err)
		config.Certificates = []tls.Certificate{pair}
	}
	return config
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func roundTrip() {
	var l login
	check(json.NewDecoder(os.Stdin).Decode(&l))
	options := []kgo.Opt{kgo.SeedBrokers(l.Bootstrap), kgo.AllowAutoTopicCreation(), kgo.DialTLSConfig(l.tls())}
	if l.Mechanism != "" {
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: l.User, Pass: l.Secret}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: l.User, Pass: l.Secret}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: l.User, Pass: l.Secret}.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: l.Secret}.AsMechanism(),
		}[l.Mechanism]))
	}
	ctx := context.Background()
	producer, err := kgo.NewClient(options...)
	check(err)
	check(producer.Ping(ctx))
	check(producer.ProduceSync(ctx, &kgo.Record{Topic: l.Topic, Value: []byte("hello")}).FirstErr())
	consumer, err := kgo.NewClient(append(options, kgo.ConsumerGroup(l.Topic), kgo.ConsumeTopics(l.Topic))...)
	check(err)
	fetches := consumer.PollFetches(ctx)
	check(fetches.Err())
	fmt.Println(string(fetches.Records()[0].Value))
}

func main() {
	switch {
	case len(os.Args) == 2 && os.Args[1] == "round-trip":
		roundTrip()
	case len(os.Args) == 6 && os.Args[1] == "matrix":
		matrix(os.Args[2], os.Args[3], os.Args[4], os.Args[5])
	default:
		check(fmt.Errorf("usage: secure round-trip | secure matrix JANGBU KAFKA ADMIN_PASSWORD PASSWORD"))
	}
}
