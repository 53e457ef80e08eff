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
	dropReports  = make(chan struct{}, 1)
	agentClient  = &http.Client{
		// No request waits for a check, and a short timeout could expire before a busy Traefik has sent it.
		Timeout: time.Minute,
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
	dropReport, err := http.NewRequest(http.MethodGet, url+"/dropped", nil)
	if err != nil {
		return nil, err
	}
	// The report makes the agent record a gap. One pending report is enough.
	reportDrop := func() { startRequest(dropReport, dropReports, func() {}) }
	return http.HandlerFunc(func(writer http.ResponseWriter, request *http.Request) {
		check := template.Clone(template.Context())
		check.Header.Set("X-Forwarded-Method", request.Method)
		check.Header.Set("X-Forwarded-Uri", request.URL.RequestURI())
		check.Header.Set("X-Forwarded-Host", request.Host)
		check.Header.Set("X-Forwarded-For", request.Header.Get("X-Real-IP"))
		check.Header.Set("X-Forwarded-User", request.Header.Get("X-Forwarded-User"))
		check.Header.Set("X-Client-Connection", request.Header.Get("X-Client-Connection"))
		startRequest(check, observations, reportDrop)
		next.ServeHTTP(writer, request)
	}), nil
}

// startRequest sends the request in the background. It calls onFailure if slots is full, or if the request fails.
func startRequest(request *http.Request, slots chan struct{}, onFailure func()) {
	select {
	case slots <- struct{}{}:
		go sendRequest(request, slots, onFailure)
	default:
		onFailure()
	}
}

// sendRequest sends one request, ignores the response, and frees the request's slot.
func sendRequest(request *http.Request, slots chan struct{}, onFailure func()) {
	if response, err := agentClient.Do(request); err == nil {
		_, _ = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
	} else {
		onFailure()
	}
	<-slots
}
