// Tcpproxy is a TCP proxy for clients that authenticate with TLS certificates.
//
//	tcpproxy PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"lapse"
)

func main() {
	if len(os.Args) != 8 {
		log.Fatal("usage: tcpproxy PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE")
	}
	config := &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	config.Certificates = append(config.Certificates, must(tls.LoadX509KeyPair(os.Args[5], os.Args[6])))
	config.ClientCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[7])))
	listener := must(tls.Listen("tcp", "127.0.0.1:"+os.Args[1], config))
	agent := must(lapse.Connect(context.Background(), lapse.Config{Program: "tcp_proxy"}))
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go serve(agent, listener)
	<-signals
	agent.Shutdown(context.Background()) // Terminates the sessions, and confirms them.
}

func serve(agent *lapse.Agent, listener net.Listener) {
	for {
		go func(conn net.Conn) {
			if err := forward(agent, conn, os.Args[4], net.JoinHostPort(os.Args[2], os.Args[3])); err != nil {
				log.Print(err)
			}
		}(must(listener.Accept()))
	}
}

func forward(agent *lapse.Agent, conn net.Conn, resource, address string) error {
	client, err := agent.Wrap(context.Background(), conn, lapse.Request{Resource: resource, Action: "connect"})
	if err != nil {
		return err
	}
	defer client.Close() // This runs last, and confirms the termination.
	target, err := new(net.Dialer).DialContext(client.Session().Context(), "tcp", address)
	if err != nil {
		return err
	}
	defer target.Close()
	target.(*net.TCPConn).SetLinger(0) // The kernel must not send queued data after the session is closed.
	client.Session().Attach(target)
	// A failure resets both sides. After a normal close, the other side would accept truncated data as complete.
	results := make(chan error, 2)
	relay := func(to io.Writer, from io.Reader, closeWrite func() error) {
		_, err := io.Copy(to, from)
		if err == nil {
			closeWrite()
		} else {
			socket := conn.(*tls.Conn).NetConn().(*net.TCPConn)
			socket.SetLinger(0)
			socket.Close()
			target.Close()
		}
		results <- err
	}
	go relay(target, client, target.(*net.TCPConn).CloseWrite)
	go relay(client, target, conn.(*tls.Conn).CloseWrite)
	first, second := <-results, <-results // The session lasts until both directions are complete.
	if first != nil {
		return first
	}
	for isConnected(target.(*net.TCPConn)) { // The session also lasts while the kernel has queued data for the target.
		time.Sleep(20 * time.Millisecond)
	}
	return second
}

// isConnected returns false after a reset, or after both sides have closed and the peer has acknowledged all data.
func isConnected(conn *net.TCPConn) bool {
	err := net.ErrClosed
	must(conn.SyscallConn()).Control(func(fd uintptr) { _, err = syscall.Getpeername(int(fd)) })
	return err == nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
