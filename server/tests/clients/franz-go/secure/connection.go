// A raw connection that has logged in with PLAIN, and requests written as JSON.
package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const patience = 60 * time.Second

type connection struct{ net.Conn }

func connect(address, user, password string) connection {
	socket, err := net.DialTimeout("tcp", address, patience)
	check(err)
	c := connection{socket}
	c.must(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	c.must(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00" + user + "\x00" + password)})
	return c
}

// parse builds a request from kmsg's field names. Only top-level fields get their defaults.
func parse(key kmsg.Key, version int16, fields string) kmsg.Request {
	request := key.Request()
	decoder := json.NewDecoder(strings.NewReader(fields))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(request); err != nil {
		check(fmt.Errorf("%s: %w", key.Name(), err))
	}
	request.SetVersion(version)
	return request
}

func (c connection) send(request kmsg.Request) kmsg.Response {
	fail := func(err error) {
		if err != nil {
			check(fmt.Errorf("%s v%d at %s: %w", kmsg.NameForKey(request.Key()), request.GetVersion(), c.RemoteAddr(), err))
		}
	}
	fail(c.SetDeadline(time.Now().Add(patience)))
	_, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("matrix")).AppendRequest(nil, request, 1))
	fail(err)
	var size int32
	fail(binary.Read(c, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err = io.ReadFull(c, frame)
	fail(err)
	body, response := kbin.Reader{Src: frame[4:]}, request.ResponseKind()
	if response.IsFlexible() && request.Key() != kmsg.ApiVersions.Int16() {
		kmsg.SkipTags(&body)
	}
	fail(response.ReadFrom(body.Src))
	return response
}

// settled repeats a request while a leader or coordinator is not ready.
func (c connection) settled(request kmsg.Request) (response kmsg.Response) {
	until(kmsg.NameForKey(request.Key())+" has no transient error", func() bool {
		response = c.send(request)
		return !slices.ContainsFunc(numbers(response, "ErrorCode"), func(code int64) bool {
			return slices.Contains([]int64{5, 6, 14, 15, 16, 51}, code)
		})
	})
	return response
}

func (c connection) must(request kmsg.Request) kmsg.Response {
	response := c.settled(request)
	if codes := errorCodes(response); len(codes) > 0 {
		check(fmt.Errorf("%s at %s failed with %v", kmsg.NameForKey(request.Key()), c.RemoteAddr(), codes))
	}
	return response
}

func until(what string, condition func() bool) {
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			check(fmt.Errorf("timed out waiting until %s", what))
		}
	}
}

func errorCodes(response kmsg.Response) []int64 {
	return slices.DeleteFunc(numbers(response, "ErrorCode"), func(code int64) bool { return code == 0 })
}

// numbers returns the values of all fields whose name ends with the suffix, at any depth.
func numbers(response kmsg.Response, suffix string) (found []int64) {
	var walk func(value reflect.Value)
	walk = func(value reflect.Value) {
		switch value.Kind() {
		case reflect.Slice:
			for index := range value.Len() {
				walk(value.Index(index))
			}
		case reflect.Struct:
			for index := range value.NumField() {
				if strings.HasSuffix(value.Type().Field(index).Name, suffix) {
					found = append(found, value.Field(index).Int())
				} else {
					walk(value.Field(index))
				}
			}
		}
	}
	walk(reflect.ValueOf(response).Elem())
	return found
}
