// Command tenants measures how long healthy sellers wait for their webhooks behind the backlog of slow ones, at a broker of
// Apache that is 20 ms away. It also compares the rate with and without a limit for each key. Run it with "make bench-tenants".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
)

func main() {
	releases := flag.String("apache", "4.9.7,5.3.3", "releases of Apache's servers, comma-separated")
	only := flag.String("only", "", "only run rows whose line contains this text")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	var errs []error
	for release := range strings.SplitSeq(*releases, ",") {
		errs = append(errs, benchmark(ctx, release, *only))
	}
	stop()
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, "tenants:", err)
		os.Exit(1)
	}
}

func benchmark(ctx context.Context, release, only string) error {
	c, err := startCluster(ctx, release)
	if err != nil {
		return err
	}
	defer c.stop()
	ratio, err := compareRates(ctx, c) // This also warms the broker up.
	if err != nil {
		return err
	}
	var missed []error
	if ratio < leastRatio {
		missed = append(missed, fmt.Errorf("%s: the rate with the options is below %v of the rate without", release, leastRatio))
	}
	for _, b := range backlogs {
		topic, err := c.fill(ctx, b.messages())
		if err != nil {
			return err
		}
		for _, k := range clients {
			row := fmt.Sprintf("%s | %s | %s", release, b.name, k.name)
			if !strings.Contains(row, only) || k.pops && release < "5" {
				continue
			}
			r, err := measureWait(ctx, c, topic, k)
			if err != nil {
				return fmt.Errorf("%s: %w", row, err)
			}
			fmt.Printf("%s | %s\n", row, r)
			if k.isolates && (r.waiting > 0 || r.longest > b.limit) {
				missed = append(missed, fmt.Errorf("%s: a healthy seller has waited for more than %v", row, b.limit))
			}
		}
	}
	return errors.Join(missed...)
}
