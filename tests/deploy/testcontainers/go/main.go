// Starts the image with the Kafka module of Testcontainers for Go.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	// The module's example uses a cluster id that is not in Kafka's format.
	for mode, options := range map[string][]testcontainers.ContainerCustomizer{
		"by default":        nil,
		"with a cluster id": {kafka.WithClusterID("test-cluster")},
	} {
		if err := roundTrip(options); err != nil {
			log.Fatalf("testcontainers: Go, %s: %v", mode, err)
		}
		fmt.Printf("testcontainers: Go, %s: ok\n", mode)
	}
}

func roundTrip(options []testcontainers.ContainerCustomizer) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	container, err := kafka.Run(ctx, os.Getenv("STROM_IMAGE"), options...)
	defer testcontainers.TerminateContainer(container, testcontainers.StopTimeout(0))
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"))
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("one")}).FirstErr(); err != nil {
		return err
	}
	fetches := client.PollFetches(ctx)
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "one" {
		return fmt.Errorf("read %v, with the error %v", records, fetches.Err())
	}
	return client.CommitUncommittedOffsets(ctx)
}
