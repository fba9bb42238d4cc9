//go:build rocketmq_v2.0.0

package main

import (
	"log"

	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func init() { rlog.SetLogger(shortLogger{}) }

// shortLogger has only the methods of release 2.0.0.
type shortLogger struct{}

func (shortLogger) Debug(string, map[string]any)              {}
func (shortLogger) Info(string, map[string]any)               {}
func (shortLogger) Warning(msg string, fields map[string]any) { log.Println(msg, fields) }
func (shortLogger) Error(msg string, fields map[string]any)   { log.Println(msg, fields) }
func (shortLogger) Fatal(msg string, fields map[string]any)   { log.Println(msg, fields) }
