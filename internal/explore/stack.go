package explore

import (
	"cmp"
	"context"
	"path"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq"
)

// callers returns the frames of the calling goroutine, the innermost first.
func callers() (all []runtime.Frame) {
	var pcs [128]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		all = append(all, frame)
	}
	return all
}

// userFrame returns the innermost frame of the user's on the stack, or the zero frame.
func userFrame() runtime.Frame {
	for _, frame := range callers() {
		if isUsers(frame) {
			return frame
		}
	}
	return runtime.Frame{}
}

// userFunction returns the name of the function of [userFrame], without its package, type and closures.
func userFunction() string {
	name := strings.ReplaceAll(cmp.Or(userFrame().Function, "unknown"), "[...]", "")
	name, _, _ = strings.Cut(path.Base(name), ".func")
	return name[strings.LastIndex(name, ".")+1:]
}

// isUsers reports whether a frame is neither in the standard library, nor in this SDK, nor in another dependency.
func isUsers(frame runtime.Frame) bool {
	if strings.Contains(frame.File, "@v") || strings.Contains(frame.File, "/vendor/") {
		return false
	}
	if strings.HasSuffix(frame.File, "_test.go") {
		return true
	}
	if inSDK, ok := strings.CutPrefix(frame.Function, sdkPath); ok {
		return strings.HasPrefix(inSDK, "/examples/") || strings.HasPrefix(inSDK, "/internal/test/")
	}
	return !isStandard(frame.File)
}

var sdkPath = reflect.TypeFor[rocketmq.Message]().PkgPath()

func isStandard(file string) bool {
	root, mainModule := sourceRoots()
	if root != "" {
		return strings.HasPrefix(file, root)
	}
	// With -trimpath, files are named by their import path.
	first, _, _ := strings.Cut(file, "/")
	return !strings.Contains(first, ".") && !strings.HasPrefix(file, mainModule+"/")
}

// sourceRoots returns the directory of the standard library's source, which is "" with -trimpath, and the path of the main module.
var sourceRoots = sync.OnceValues(func() (standard, mainModule string) {
	pc := reflect.ValueOf(context.WithCancel).Pointer()
	file, _ := runtime.FuncForPC(pc).FileLine(pc)
	if info, ok := debug.ReadBuildInfo(); ok {
		mainModule = info.Main.Path
	}
	return strings.TrimSuffix(file, "context/context.go"), mainModule
})
