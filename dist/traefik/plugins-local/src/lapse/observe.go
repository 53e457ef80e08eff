package lapse

import (
	"io"
	"net/http"
	"time"
)

// maxObservations is the maximum number of background checks. Further ones are dropped, so that a suspended agent
// cannot exhaust Traefik.
const maxObservations = 256

var (
	observations = make(chan struct{}, maxObservations)
	agentClient  = &http.Client{
		Timeout: time.Second,
		// The agent closes an idle connection after 75 seconds.
		Transport: &http.Transport{MaxIdleConnsPerHost: 32, IdleConnTimeout: time.Minute},
	}
)

// newObserver returns a middleware that sends each request's check to url, and does not wait for the response.
// forwardAuth cannot do that, because it fails the request when the agent is unreachable. The middleware must follow
// lapse-client and the authentication, which overwrite the headers that it reads.
func newObserver(next http.Handler, url string) (http.Handler, error) {
	template, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	return http.HandlerFunc(func(writer http.ResponseWriter, request *http.Request) {
		check := template.Clone(template.Context())
		check.Header.Set("X-Forwarded-Method", request.Method)
		check.Header.Set("X-Forwarded-Uri", request.URL.RequestURI())
		check.Header.Set("X-Forwarded-Host", request.Host)
		check.Header.Set("X-Forwarded-For", request.Header.Get("X-Real-IP"))
		check.Header.Set("X-Forwarded-User", request.Header.Get("X-Forwarded-User"))
		check.Header.Set("X-Client-Connection", request.Header.Get("X-Client-Connection"))
		select {
		case observations <- struct{}{}:
			go sendCheck(check)
		default:
		}
		next.ServeHTTP(writer, request)
	}), nil
}

// sendCheck sends one check, ignores the result, and frees the check's slot in observations.
func sendCheck(check *http.Request) {
	if response, err := agentClient.Do(check); err == nil {
		_, _ = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
	}
	<-observations
}
