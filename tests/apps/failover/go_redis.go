// apps.py puts the settings of the guide in the place of the comment below, and says what this prints.
package main

import (
	"fmt"
	"os"
	"time"

	redis "gopkg.in/redis.v5"
)

func main() {
	// SETTINGS
	for n := 0; n < 1000000; n++ {
		if err := client.RPush(os.Args[1], n).Err(); err != nil {
			fmt.Println("error", n, err)
		} else {
			fmt.Println("ok", n)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
