package main

import (
	"context"
	"errors"
	"runtime/debug"
)

func versionCommand() command {
	return command{use: "version", summary: "Print the version of rmq", examples: []string{"rmq version"}, local: printVersion}
}

func printVersion(_ context.Context, c *call) error {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return errors.New("this program was built without version information")
	}
	return c.done(object{"version": info.Main.Version, "goVersion": info.GoVersion}, "rmq %s, built with %s", info.Main.Version, info.GoVersion)
}
