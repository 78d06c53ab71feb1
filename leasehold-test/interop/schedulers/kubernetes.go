// Prints the Unix times at which a CronJob fires: kubernetes EXPR ZONE START END.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/robfig/cron/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	schedule := must(cron.ParseStandard("TZ=" + os.Args[2] + " " + os.Args[1]))
	start := time.Unix(must(strconv.ParseInt(os.Args[3], 10, 64)), 0)
	end := time.Unix(must(strconv.ParseInt(os.Args[4], 10, 64)), 0)
	for t := schedule.Next(start); !t.IsZero() && t.Before(end); t = schedule.Next(t) {
		// A search across some clock changes ends at a time that does not match the expression.
		if schedule.Next(t.Add(-time.Second)).Equal(t) {
			fmt.Println(t.Unix())
		}
	}
}
