// Logs in as the JSON on standard input says, produces a record, and prints what a group reads (../../security/mechanisms.py).
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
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

func (l login) Token() (*sarama.AccessToken, error) { return &sarama.AccessToken{Token: l.Secret}, nil }

type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *scramClient) Begin(user, password, authzID string) error {
	client, err := c.hash.NewClient(user, password, authzID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (printer) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	fmt.Println(string((<-claim.Messages()).Value))
	os.Exit(0)
	return nil
}

func main() {
	var l login
	check(json.NewDecoder(os.Stdin).Decode(&l))
	config := sarama.NewConfig()
	config.Producer.Return.Successes, config.Consumer.Offsets.Initial = true, sarama.OffsetOldest
	config.Net.TLS.Enable, config.Net.TLS.Config = l.CA != "", l.tls()
	sasl := &config.Net.SASL
	sasl.Enable, sasl.Mechanism = l.Mechanism != "", sarama.SASLMechanism(l.Mechanism)
	sasl.User, sasl.Password, sasl.TokenProvider = l.User, l.Secret, l
	sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		return &scramClient{hash: map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[l.Mechanism]}
	}
	// Without TLS, use the first SaslHandshake version, after which tokens travel in bare frames.
	if l.CA == "" {
		sasl.Version, config.ApiVersionsRequest = sarama.SASLHandshakeV0, false
	}
	producer, err := sarama.NewSyncProducer([]string{l.Bootstrap}, config)
	check(err)
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: l.Topic, Value: sarama.StringEncoder("hello")})
	check(err)
	group, err := sarama.NewConsumerGroup([]string{l.Bootstrap}, l.Topic, config)
	check(err)
	check(group.Consume(context.Background(), []string{l.Topic}, printer{}))
}
