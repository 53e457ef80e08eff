openapi: 3.1.0
info:
  title: Lapse agent
  version: "2"
  description: >-
    The endpoints through which a program on the agent's host checks access and subscribes to the revocation stream.
    docs/reference/agent-protocol.md has the timeouts, and the rules that a program must follow.
    lapse-agent(5) specifies forward authentication (/auth and /denial).
  license: { name: Apache-2.0, identifier: Apache-2.0 }
servers:
  - url: http://localhost
    description: The default address, which is the Unix socket /run/lapse-agent/http.sock.
  - url: http://127.0.0.1:{port}
    description: An agent whose http.listen is a loopback port.
    variables:
      port: { default: "7480" }
paths:
  /v1/connections:
    get:
      operationId: openStream
      summary: Starts or resumes a run, and streams its events.
      parameters:
        - name: program
          in: query
          description: The program's name. Either this parameter or draining is required.
          schema: { $ref: "#/components/schemas/ProgramName" }
        - name: draining
          in: query
          description: The name of a program whose earlier connections may still be open.
          schema: { $ref: "#/components/schemas/ProgramName" }
        - name: version
          in: query
          required: true
          description: The version of this protocol.
          schema: { type: integer, const: 2 }
        - name: Last-Event-ID
          in: header
          description: The ID of the run to resume. Omitting it confirms that all earlier connections are closed.
          schema: { $ref: "#/components/schemas/RunId" }
      responses:
        "200":
          description: >-
            Server-sent events in ASCII. The data of the first is a Greeting, that of an event named keepalive is a
            Keepalive, and that of the others is a Termination or a Warning.
          content:
            text/event-stream:
              schema: { type: string }
        "400": { $ref: "#/components/responses/InvalidArgument" }
        "403": { $ref: "#/components/responses/PermissionDenied" }
        "404": { $ref: "#/components/responses/FailedPrecondition" }
        "409": { $ref: "#/components/responses/Aborted" }
        "410": { $ref: "#/components/responses/NotFound" }
        "503": { $ref: "#/components/responses/Unavailable" }
    post:
      operationId: report
      summary: Reports closed connections, records an open connection, or completes a draining run.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Report" }
      responses:
        "200":
          description: The agent has accepted the report.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Acknowledgement" }
        "400": { $ref: "#/components/responses/InvalidArgument" }
        "403": { $ref: "#/components/responses/PermissionDenied" }
        "404": { $ref: "#/components/responses/FailedPrecondition" }
        "410": { $ref: "#/components/responses/NotFound" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/InvalidArgument" }
  /v1/check:
    post:
      operationId: check
      summary: Decides an access. A permitted connection of a program becomes a session.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Check" }
      responses:
        "200":
          description: A permit or a denial.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Decision" }
        "400": { $ref: "#/components/responses/InvalidArgument" }
        "403": { $ref: "#/components/responses/PermissionDenied" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/InvalidArgument" }
  /access/v1/evaluation:
    post:
      operationId: evaluate
      summary: Decides an access in the format of AuthZEN 1.0. It starts no session, so revocations exit with 7.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Evaluation" }
      responses:
        "200":
          description: A permit or a denial.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/EvaluationResult" }
        "400": { $ref: "#/components/responses/InvalidArgument" }
        "403": { $ref: "#/components/responses/PermissionDenied" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/InvalidArgument" }
  /healthz:
    get:
      operationId: getHealth
      summary: Reports whether the agent's threads are making progress.
      responses:
        "200": { $ref: "#/components/responses/Status" }
        "503": { $ref: "#/components/responses/Status" }
  /readyz:
    get:
      operationId: getReadiness
      summary: Reports whether the agent has its grants and a lease.
      responses:
        "200": { $ref: "#/components/responses/Status" }
        "503": { $ref: "#/components/responses/Status" }
components:
  schemas:
    ProgramName: { type: string, pattern: "^[A-Za-z0-9_-][A-Za-z0-9._-]{0,63}$" }
    RunId: { type: string, minLength: 1, description: The ID from the first event of the stream. }
    ConnectionName: { type: string, minLength: 1, maxLength: 128, description: One line of at most 128 bytes. }
    Sha256: { type: string, pattern: "^[0-9A-Fa-f]{64}$" }
    Token: { type: string, pattern: "^lps_.{43}$", description: A grant's bearer token. }
    Greeting:
      type: object
      required: [program, version]
      properties:
        program: { $ref: "#/components/schemas/RunId" }
        version: { type: integer, const: 2 }
        workers:
          type: array
          description: The other programs of the service, which are named NAME or NAME.lapse-worker-N.
          items: { $ref: "#/components/schemas/ProgramName" }
    Keepalive:
      type: object
      required: [connections]
      properties:
        connections: { type: array, maxItems: 0, items: { $ref: "#/components/schemas/ConnectionName" } }
    Termination:
      type: object
      required: [connections, reason, detail, grant]
      properties:
        connections:
          type: array
          minItems: 1
          maxItems: 200
          items: { $ref: "#/components/schemas/ConnectionName" }
        reason: { type: string, description: Close the connections for every reason., examples: [REVOKED, EXPIRED] }
        detail: { type: string }
        grant: { type: string }
    Warning:
      type: object
      description: A keepalive that names connections whose access expires soon. Do not close or report them yet.
      required: [connections, expiring, deadline_ms, remaining_ms, grant]
      properties:
        connections: { type: array, maxItems: 0, items: { $ref: "#/components/schemas/ConnectionName" } }
        expiring:
          type: array
          minItems: 1
          maxItems: 200
          items: { $ref: "#/components/schemas/ConnectionName" }
        deadline_ms: { type: integer, format: int64, description: "When the access expires, in Unix milliseconds." }
        remaining_ms: { type: integer, format: int64, minimum: 0, description: The time until that deadline. }
        grant: { type: string, description: The current grant of the connections. }
    Check:
      type: object
      description: One of subject, token and certificate identifies the client.
      required: [resource, action]
      additionalProperties: false
      dependentRequired: { program: [connection] }
      properties:
        program: { $ref: "#/components/schemas/RunId" }
        connection:
          type: string
          description: >-
            With program, a ConnectionName. Otherwise, the TCP connection that the agent closes if it has
            connections.ports, as "CLIENT-ADDRESS CLIENT-PORT SERVER-ADDRESS SERVER-PORT PROTOCOL".
        resource: { type: string, maxLength: 2048, examples: [web/reports] }
        action: { type: string, maxLength: 32, examples: [read] }
        subject: { type: string, maxLength: 256, examples: ["user:dev1"] }
        token: { $ref: "#/components/schemas/Token" }
        certificate: { type: string, description: The client's verified certificate in PEM format. }
        spiffe_id: { type: string }
        certificate_sha256: { $ref: "#/components/schemas/Sha256" }
        key_sha256: { $ref: "#/components/schemas/Sha256" }
        address: { type: string, description: The client's IP address. }
        revision: { type: integer, format: int64, minimum: 0, description: The minimum revision of the agent's cache. }
    Decision:
      type: object
      required: [permit, reason, detail, subject, grant, epoch, revision, staleness_ms, valid_for_ms]
      properties:
        permit: { type: boolean }
        reason: { type: string, description: ALLOWS or a reason from docs/reference/errors.md. }
        detail: { type: string }
        subject: { type: string, description: The subject of the request or of its token. }
        grant: { type: string, description: The grant that allows the access or came closest. It can be empty. }
        epoch: { type: integer, format: int64, description: The grant's epoch. }
        revision: { type: integer, format: int64, description: The revision of the agent's cache. }
        staleness_ms: { type: integer, format: int64, description: The time since the cluster's last message or -1. }
        valid_for_ms: { type: integer, format: int64, description: How long the decision is valid without a stream. }
        deadline_ms:
          type: integer
          format: int64
          description: In a permit, when the grant or its token expires, in Unix milliseconds.
    Report:
      type: object
      description: The run's ID, and exactly one other field.
      required: [program]
      additionalProperties: false
      minProperties: 2
      maxProperties: 2
      properties:
        program: { $ref: "#/components/schemas/RunId" }
        ended:
          oneOf:
            - { type: array, items: { $ref: "#/components/schemas/ConnectionName" } }
            - { $ref: "#/components/schemas/ConnectionName" }
        record: { $ref: "#/components/schemas/ConnectionName" }
        drained: { type: boolean, const: true }
    Acknowledgement:
      type: object
      minProperties: 1
      properties:
        ended: { type: boolean, const: true }
        recorded: { type: boolean, const: true }
        drained: { type: boolean, const: true }
    Entity:
      type: object
      required: [type, id]
      properties:
        type: { type: string, minLength: 1 }
        id: { type: string, minLength: 1 }
    Evaluation:
      type: object
      required: [subject, resource, action]
      properties:
        subject: { $ref: "#/components/schemas/Entity" }
        resource: { $ref: "#/components/schemas/Entity" }
        action:
          type: object
          required: [name]
          properties:
            name: { type: string, minLength: 1 }
        context:
          type: object
          properties:
            spiffe_id: { type: string }
            certificate_sha256: { $ref: "#/components/schemas/Sha256" }
            address: { type: string }
            token: { $ref: "#/components/schemas/Token" }
    EvaluationResult:
      type: object
      required: [decision, context]
      properties:
        decision: { type: boolean }
        context:
          type: object
          required: [reason]
          properties:
            reason: { type: string }
            detail: { type: string }
            grant: { type: string }
            subject: { type: string }
            revision: { type: integer, format: int64 }
            valid_for_ms: { type: integer, format: int64 }
    Error:
      type: object
      required: [code, message]
      properties:
        code: { type: string, description: A gRPC status code in lower case. It is stable. }
        message: { type: string, minLength: 1, description: An explanation for people. It can change. }
  responses:
    Status:
      description: One line that describes the agent's state.
      content:
        text/plain:
          schema: { type: string }
    InvalidArgument:
      description: A parameter, the body or its Content-Type is invalid.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [invalid_argument] } } }
    PermissionDenied:
      description: The caller's user ID, Host or Origin is not allowed.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [permission_denied] } } }
    FailedPrecondition:
      description: The agent lacks the setting termination = sessions.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [failed_precondition] } } }
    Aborted:
      description: A program with this name has an open stream.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [aborted] } } }
    NotFound:
      description: The run's ID is unknown, or the connection to record is not open.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [not_found] } } }
    TooLarge:
      description: The body exceeds 16 KiB.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [resource_exhausted] } } }
    Unavailable:
      description: The agent has 256 programs, is stopping, or cannot write its state directory.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Error", properties: { code: { enum: [resource_exhausted, unavailable] } } }
