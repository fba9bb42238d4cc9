// This program only prepares a request, so it needs no container engine. .ci/image starts a container.
package main

import (
	"fmt"
	"log"

	"github.com/testcontainers/testcontainers-go"

	rmqcontainer "github.com/gorocketmq/rocketmq/contrib/testcontainers"
)

func main() {
	var request testcontainers.GenericContainerRequest
	if err := rmqcontainer.WithTopic("orders", 4).Customize(&request); err != nil {
		log.Fatal(err)
	}
	fmt.Println("the container would get", request.Cmd)
}
