package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

const schemaIDHeader = "__value_schema_id"

type order struct {
	ID   int32  `json:"id" avro:"id"`
	Item string `json:"item" avro:"item"`
}

// schemaJob describes the records to write or read.
type schemaJob struct {
	Login        login
	Registry     string
	Topic        string
	Type         sr.SchemaType
	Schema       string
	Message      protoreflect.FullName
	GUIDInHeader bool
	Values       []order
	Count        int
}

var wireFormat sr.ConfluentHeader

// schemas writes or reads records with franz-go's client for the schema registry: write|read JOB-AS-JSON.
func schemas(arguments []string) error {
	var job schemaJob
	if err := json.Unmarshal([]byte(arguments[1]), &job); err != nil {
		return err
	}
	tls, err := job.Login.tls()
	if err != nil {
		return err
	}
	registry, err := sr.NewClient(sr.URLs(job.Registry), sr.DialTLSConfig(tls), sr.BasicAuth(job.Login.User, job.Login.Secret))
	if err != nil {
		return err
	}
	options, err := job.Login.options()
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 45*time.Second)
	defer cancel()
	if arguments[0] == "write" {
		return job.write(ctx, client, registry)
	}
	return job.read(ctx, client, registry)
}

func (job schemaJob) write(ctx context.Context, client *kgo.Client, registry *sr.Client) error {
	registered, err := registry.CreateSchema(ctx, job.Topic+"-value", sr.Schema{Schema: job.Schema, Type: job.Type})
	if err != nil {
		return err
	}
	for _, value := range job.Values {
		index, payload, err := job.encode(ctx, value)
		if err != nil {
			return err
		}
		record := &kgo.Record{Topic: job.Topic}
		if job.GUIDInHeader {
			var header []byte
			header, err = wireFormat.AppendEncodeGUID(nil, registered.GUID, index)
			record.Headers = []kgo.RecordHeader{{Key: schemaIDHeader, Value: header}}
		} else {
			record.Value, err = wireFormat.AppendEncode(nil, registered.ID, index)
		}
		record.Value = append(record.Value, payload...)
		if err := errors.Join(err, client.ProduceSync(ctx, record).FirstErr()); err != nil {
			return err
		}
	}
	return nil
}

// encode returns the message index, which only Protobuf has, and the payload.
func (job schemaJob) encode(ctx context.Context, value order) (index []int, payload []byte, err error) {
	switch job.Type {
	case sr.TypeAvro:
		payload, err = avro.Marshal(avro.MustParse(job.Schema), value)
		return nil, payload, err
	case sr.TypeJSON:
		payload, err = json.Marshal(value)
		return nil, payload, err
	}
	files, err := compile(ctx, job.Schema)
	if err != nil {
		return nil, nil, err
	}
	descriptor := files[0].FindDescriptorByName(job.Message).(protoreflect.MessageDescriptor)
	for at := protoreflect.Descriptor(descriptor); at.Parent() != nil; at = at.Parent() {
		index = slices.Insert(index, 0, at.Index())
	}
	message := dynamicpb.NewMessage(descriptor)
	message.Set(descriptor.Fields().ByName("id"), protoreflect.ValueOfInt32(value.ID))
	message.Set(descriptor.Fields().ByName("item"), protoreflect.ValueOfString(value.Item))
	payload, err = proto.Marshal(message)
	return index, payload, err
}

func (job schemaJob) read(ctx context.Context, client *kgo.Client, registry *sr.Client) error {
	client.AddConsumeTopics(job.Topic)
	for read := 0; read < job.Count; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			schema, data, err := schemaOf(ctx, registry, record)
			if err != nil {
				return err
			}
			value, err := decode(ctx, schema, data)
			if err != nil {
				return fmt.Errorf("offset %d: %w", record.Offset, err)
			}
			line, _ := json.Marshal(value)
			fmt.Println(string(line))
			read++
		}
	}
	return nil
}

// schemaOf returns the record's schema, and the data after its id or GUID.
func schemaOf(ctx context.Context, registry *sr.Client, record *kgo.Record) (sr.Schema, []byte, error) {
	data := record.Value
	for _, header := range record.Headers {
		if header.Key == schemaIDHeader {
			data = slices.Concat(header.Value, record.Value)
		}
	}
	id, guid, data, err := wireFormat.DecodeIDOrGUID(data)
	if err != nil {
		return sr.Schema{}, nil, err
	}
	if guid != "" {
		found, err := registry.SchemaByGUID(ctx, guid)
		return found.Schema, data, err
	}
	schema, err := registry.SchemaByID(ctx, id)
	return schema, data, err
}

func decode(ctx context.Context, schema sr.Schema, data []byte) (value order, err error) {
	switch schema.Type {
	case sr.TypeAvro:
		err = avro.Unmarshal(avro.MustParse(schema.Schema), data, &value)
		return value, err
	case sr.TypeJSON:
		err = json.Unmarshal(data, &value)
		return value, err
	}
	files, err := compile(ctx, schema.Schema)
	if err != nil {
		return value, err
	}
	index, data, err := wireFormat.DecodeIndex(data, 10)
	if err != nil {
		return value, err
	}
	descriptor := files[0].Messages().Get(index[0])
	for _, nested := range index[1:] {
		descriptor = descriptor.Messages().Get(nested)
	}
	message, fields := dynamicpb.NewMessage(descriptor), descriptor.Fields()
	if err := proto.Unmarshal(data, message); err != nil {
		return value, err
	}
	return order{int32(message.Get(fields.ByName("id")).Int()), message.Get(fields.ByName("item")).String()}, nil
}

func compile(ctx context.Context, text string) (linker.Files, error) {
	const name = "schema.proto"
	sources := protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(map[string]string{name: text})}
	return (&protocompile.Compiler{Resolver: &sources}).Compile(ctx, name)
}
