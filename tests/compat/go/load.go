package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// load runs the idempotent producer of franz-go until it gets input: `SERVERS TOPIC PARTITIONS RATE PREFIX`.
// It prints the same lines as tests/chaos/java/IdempotentLoad.java.
func load(arguments []string) error {
	if len(arguments) != 5 {
		return errors.New("expected five arguments")
	}
	partitions, badPartitions := strconv.Atoi(arguments[2])
	rate, badRate := strconv.Atoi(arguments[3])
	if err := errors.Join(badPartitions, badRate); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(arguments[0], ",")...), kgo.DefaultProduceTopic(arguments[1]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, timeOfDay)))
	if err != nil {
		return err
	}
	defer client.Close()
	running, stop := context.WithCancel(context.Background())
	go func() {
		os.Stdin.Read(make([]byte, 1)) //nolint:errcheck // the end of the input stops the producer, too
		stop()
	}()
	var inFlight atomic.Int64
	ticks := time.Tick(time.Second / time.Duration(rate))
	for number := 0; running.Err() == nil; number++ {
		value := fmt.Sprintf("%s:%d", arguments[4], number)
		record := &kgo.Record{
			Partition: int32(number % partitions), Key: []byte(strconv.Itoa(number)), Value: []byte(value + ":."),
			Headers: []kgo.RecordHeader{{Key: "client", Value: []byte("franz-go")}},
		}
		fmt.Println("invoke", record.Partition, value)
		inFlight.Add(1)
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			inFlight.Add(-1)
			if err != nil {
				fmt.Println("info", record.Partition, value, strings.ReplaceAll(err.Error(), " ", "_"))
				return
			}
			fmt.Println("ok", record.Partition, value, record.Offset)
		})
		<-ticks
	}
	err = client.Flush(context.Background())
	fmt.Println("end", inFlight.Load())
	return err
}

func timeOfDay() string {
	return time.Now().Format("15:04:05.000 ")
}
