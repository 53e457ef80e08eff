// Watch prints the events of Grants.Watch, with a client that is generated from the API's .proto files.
//
//	watch ENDPOINT CERTIFICATE KEY CA-FILE
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	lapsev1 "lapse/v1"
	_ "lapse/v1/login" // All generated code must compile.
)

func main() {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.Certificates = append(config.Certificates, must(tls.LoadX509KeyPair(os.Args[2], os.Args[3])))
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[4])))
	conn := must(grpc.Dial(os.Args[1], grpc.WithTransportCredentials(credentials.NewTLS(config))))
	request := &lapsev1.WatchRequest{Scope: &lapsev1.Filter{Resource: "web/*"}}
	stream := must(lapsev1.NewGrantsClient(conn).Watch(context.Background(), request))
	for {
		switch message := must(stream.Recv()).Kind.(type) {
		case *lapsev1.WatchResponse_Created:
			fmt.Println("created")
		case *lapsev1.WatchResponse_Event:
			fmt.Println(message.Event.GetGrant().GetId(), message.Event.GetGrant().GetState())
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
