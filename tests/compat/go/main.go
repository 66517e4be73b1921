// Command compat checks transactions with franz-go and sarama, and share groups with franz-go:
// `compat BOOTSTRAP [PREFIX-OF-A-CHECK...]`.
// `compat login LOGIN-AS-JSON TOPIC GROUP` authenticates with franz-go, and writes and reads records.
// `compat old …` writes or reads with an old version of the protocol.
// `compat load …` writes at a steady rate, and prints what is acknowledged.
// `compat schemas write|read JOB-AS-JSON` writes or reads records with schemas from the registry.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

// reader returns the committed values of the topic's only partition, up to the value `last`.
type reader func(ctx context.Context, server, topic, last string) ([]string, error)

var readers = map[string]reader{"franz-go": franzRead, "sarama": saramaRead}

type check struct {
	name string
	run  func(ctx context.Context, server, topic string) error
}

var checks = []check{
	{"franz_go_commits_and_aborts", franzCommitsAndAborts},
	{"franz_go_second_instance_fences_the_first", franzFencing},
	{"franz_go_consume_transform_produce", franzConsumeTransformProduce},
	{"franz_go_consume_transform_produce_in_a_group_of_the_new_protocol", franzConsumeTransformProduceNewProtocol},
	{"franz_go_share_consumer_acknowledges", franzShareTypes},
	{"franz_go_closed_share_consumer_releases_its_records", franzShareClose},
	{"franz_go_share_consumers_divide_a_partition", franzShareDivide},
	{"franz_go_share_consumer_skips_transaction_markers", franzShareTransactions},
	{"sarama_commits_and_aborts", saramaCommitsAndAborts},
	{"sarama_second_instance_fences_the_first", saramaFencing},
	{"sarama_offsets_in_a_transaction", saramaOffsets},
}

var commands = map[string]func(arguments []string) error{"login": logIn, "old": oldClient, "load": load, "schemas": schemas}

func main() {
	if command, found := commands[os.Args[1]]; found {
		if err := command(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	server, prefixes := os.Args[1], os.Args[2:]
	admin, err := sarama.NewClusterAdmin([]string{server}, saramaConfig())
	if err != nil {
		fmt.Println("  FAIL  cannot connect:", err)
		os.Exit(1)
	}
	passed, failed := 0, 0
	for _, one := range checks {
		if len(prefixes) > 0 && !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(one.name, p) }) {
			continue
		}
		began := time.Now()
		verdict, detail := "ok", ""
		if err := runOne(admin, server, one); err != nil {
			verdict, detail = "FAIL", ": "+err.Error()
			failed++
		} else {
			passed++
		}
		fmt.Printf("  %-4s  %s (%.1f s)%s\n", verdict, one.name, time.Since(began).Seconds(), detail)
	}
	fmt.Printf("%d passed, %d failed, 0 skipped\n", passed, failed)
	if failed > 0 || passed == 0 {
		os.Exit(1)
	}
}

// runOne runs a check with a new topic that has one partition, and with a time limit of one minute.
func runOne(admin sarama.ClusterAdmin, server string, one check) error {
	topic := fmt.Sprintf("go-%s-%x", strings.ReplaceAll(one.name, "_", "-"), time.Now().UnixNano()&0xffffff)
	if err := admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false); err != nil {
		return err
	}
	defer admin.DeleteTopic(topic) //nolint:errcheck // the next run has another name
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return one.run(ctx, server, topic)
}

// checkReaders checks that all clients read the expected committed values.
func checkReaders(ctx context.Context, server, topic string, wanted []string) error {
	for name, read := range readers {
		found, err := read(ctx, server, topic, wanted[len(wanted)-1])
		if err != nil {
			return fmt.Errorf("reading with %s: %w", name, err)
		}
		if !slices.Equal(found, wanted) {
			return fmt.Errorf("%s reads %d values %.300q, expected %d", name, len(found), found, len(wanted))
		}
	}
	return nil
}

// transactions writes five transactions, aborts every other one, and checks what the clients read.
func transactions(ctx context.Context, server, topic string, write func(values []string, commit bool) error) error {
	var wanted []string
	for turn := range 5 {
		values := make([]string, 20)
		for i := range values {
			values[i] = fmt.Sprintf("%d:%d", turn, i)
		}
		commit := turn%2 == 0
		if err := write(values, commit); err != nil {
			return fmt.Errorf("transaction %d: %w", turn, err)
		}
		if commit {
			wanted = append(wanted, values...)
		}
	}
	return checkReaders(ctx, server, topic, wanted)
}
