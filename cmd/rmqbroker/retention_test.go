package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

func setConfig(t *testing.T, n *servers, key, value string) {
	require.NoError(t, admin.New(clientOf(t, n)).SetBrokerConfig(t.Context(), "shop", map[string]string{key: value}))
}

func TestRaisedRetentionSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	n := startServers(t, dir, "")
	sendAll(t, n, 20, 10_000)
	setConfig(t, n, "fileReservedTime", "720")
	n.Broker.Kill()
	files, err := filepath.Glob(filepath.Join(dir, "commitlog", "*"))
	require.NoError(t, err)
	weekAgo := time.Now().Add(-7 * 24 * time.Hour)
	for _, f := range files {
		require.NoError(t, os.Chtimes(f, weekAgo, weekAgo))
	}

	var disk fakeDisk
	disk.percent.Store(80) // expired files are deleted at any hour
	o := serverOptions(t, dir, quickCleaner)
	o.broker.Store.DiskUsage = disk.usage
	n = startWith(t, o)
	disk.awaitCleaner(t)
	require.Zero(t, n.Broker.Store().LogRange().Begin)

	setConfig(t, n, "fileReservedTime", "72")
	disk.awaitCleaner(t)
	require.Positive(t, n.Broker.Store().LogRange().Begin)
}

// Only a change that keeps messages longer outlives the process, and only until broker.conf is edited.
func TestWhichChangesSurviveARestart(t *testing.T) {
	slow.Test(t)
	dir := t.TempDir()
	for _, run := range []struct{ conf, key, want, set string }{
		{"", "fileReservedTime", "72", "1"},
		{"", "fileReservedTime", "72", "720"},
		{"", "fileReservedTime", "720", ""},
		{"fileReservedTime=96", "fileReservedTime", "96", ""},
		{"", "fileReservedTime", "72", "720"},
		{"", "fileReservedTime", "720", "72"},
		{"", "fileReservedTime", "72", ""},
		{"", "cleanFileForciblyEnable", "false", "true"},
		{"", "cleanFileForciblyEnable", "false", ""},
		{"cleanFileForciblyEnable=true", "cleanFileForciblyEnable", "true", "false"},
		{"cleanFileForciblyEnable=true", "cleanFileForciblyEnable", "false", ""},
		{"", "diskSpaceCleanForciblyRatio", "85", "99"},
		{"", "diskSpaceCleanForciblyRatio", "99", ""},
		{"", "diskMaxUsedSpaceRatio", "75", "99"},
		{"", "diskMaxUsedSpaceRatio", "99", ""},
		{"deleteWhen=04;16", "deleteWhen", "04;16", "04"},
		{"deleteWhen=04;16", "deleteWhen", "04", ""},
	} {
		n := startServers(t, dir, run.conf)
		settings, err := admin.New(clientOf(t, n)).BrokerConfig(t.Context(), "shop")
		require.NoError(t, err)
		require.Equal(t, run.want, settings[run.key], run)
		if run.set != "" {
			setConfig(t, n, run.key, run.set)
		}
		require.NoError(t, n.close(context.Background()))
	}
}
