openapi: 3.1.0
info:
  title: Gantry's HTTP API
  version: '1'
  description: |
    Served by gantry serve, broker and proxy with --http ADDRESS --http-messages.
    A duration is written as 500ms, 30s, 5m, 2h or 1d. Requests of web pages are rejected.
  license: {name: Apache-2.0, identifier: Apache-2.0}
servers:
  - url: http://127.0.0.1:8080
security: [{}, {basic: []}]
paths:
  /topics/{topic}/messages:
    post:
      operationId: send
      summary: Store the body, as it is, as one message
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/tag'
        - $ref: '#/components/parameters/key'
        - $ref: '#/components/parameters/property'
        - $ref: '#/components/parameters/header'
        - $ref: '#/components/parameters/messageGroup'
        - $ref: '#/components/parameters/delay'
        - $ref: '#/components/parameters/deliverAt'
        - $ref: '#/components/parameters/dedupHeader'
        - $ref: '#/components/parameters/messageGroupHeader'
        - $ref: '#/components/parameters/encoding'
        - $ref: '#/components/parameters/idempotencyKey'
      requestBody:
        description: The server accepts any content type, and does not store it.
        required: true
        content:
          application/octet-stream:
            schema: {type: string, format: binary}
      responses:
        '200': {$ref: '#/components/responses/Sent'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/batch:
    post:
      operationId: sendBatch
      x-codegen-request-body-name: messages
      summary: Store each line, or each element of an array, as a message
      description: The parameters apply to all messages. If one message is malformed, none is stored.
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/tag'
        - $ref: '#/components/parameters/key'
        - $ref: '#/components/parameters/property'
        - $ref: '#/components/parameters/header'
        - $ref: '#/components/parameters/messageGroup'
        - $ref: '#/components/parameters/delay'
        - $ref: '#/components/parameters/deliverAt'
        - $ref: '#/components/parameters/dedupHeader'
        - $ref: '#/components/parameters/messageGroupHeader'
        - $ref: '#/components/parameters/encoding'
        - $ref: '#/components/parameters/idempotencyKey'
        - {name: envelope, in: query, description: Each line or element is an Envelope. Without it an Envelope is stored as its JSON like any other value., schema: {type: boolean, default: false}}
        - {name: list, in: query, description: 'Whether the response lists the messages. It does by default, unless the User-Agent is Fluent-Bit.', schema: {type: boolean}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: array
              items:
                anyOf: [{$ref: '#/components/schemas/Envelope'}, {}]
          application/x-ndjson:
            schema: {type: string}
          text/plain:
            schema: {type: string}
      responses:
        '200': {$ref: '#/components/responses/Sent'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/delayed:
    post:
      operationId: listDelayed
      summary: List the delayed messages that will be delivered, the soonest first
      description: It needs the permission Get on the topic.
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/wantedKey'
        - $ref: '#/components/parameters/wantedId'
        - {name: max, in: query, description: The most messages to return., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
      responses:
        '200':
          description: The messages.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DelayedList'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/recall:
    post:
      operationId: recall
      summary: Cancel delayed messages before they are due
      description: Give one of key, id and handle. It needs the permission Pub on the topic, and may be repeated.
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/wantedKey'
        - $ref: '#/components/parameters/wantedId'
        - {name: handle, in: query, description: The recallHandle of a send., schema: {type: string}}
      responses:
        '200':
          description: Every broker of the topic has been asked. Finding no message is no failure.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Recalled'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/groups/{group}/receive:
    post:
      operationId: receive
      summary: Wait for messages, and hide them from the rest of the group
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/invisible'
        - {name: max, in: query, description: The most messages to return., schema: {type: integer, minimum: 1, maximum: 32, default: 1}}
        - {name: wait, in: query, description: How long to wait for the first message; at most 20s., schema: {type: string, default: 5s}}
        - {name: tag, in: query, description: Tags with || between them. The group skips messages that none of its workers asks for., schema: {type: string}}
        - {name: sql, in: query, description: An SQL92 filter in place of tag., schema: {type: string}}
      responses:
        '200': {$ref: '#/components/responses/Received'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/groups/{group}/ack:
    post:
      operationId: ack
      summary: Acknowledge messages
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/receipt'
      requestBody: {$ref: '#/components/requestBodies/Receipts'}
      responses:
        '200': {$ref: '#/components/responses/Settled'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/groups/{group}/extend:
    post:
      operationId: extend
      summary: Hide messages for longer, and get new receipts
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/receipt'
        - $ref: '#/components/parameters/invisible'
      requestBody: {$ref: '#/components/requestBodies/Receipts'}
      responses:
        '200': {$ref: '#/components/responses/Settled'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/groups/{group}/nack:
    post:
      operationId: nack
      summary: Give messages back for a retry, or after their last attempt make them dead letters
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/receipt'
        - {name: delay, in: query, description: The time until the retry. Without it the group's retry policy decides., schema: {type: string}}
        - {name: reason, in: query, description: Why the worker has failed. After the last attempt the dead letter has its first 1024 bytes., schema: {type: string}}
      requestBody: {$ref: '#/components/requestBodies/Receipts'}
      responses:
        '200': {$ref: '#/components/responses/Settled'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/groups/{group}/reject:
    post:
      operationId: reject
      summary: Make messages dead letters at once, without further retries
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/receipt'
        - {name: reason, in: query, description: Why no retry would help. The dead letter has its first 1024 bytes., schema: {type: string}}
      requestBody: {$ref: '#/components/requestBodies/Receipts'}
      responses:
        '200': {$ref: '#/components/responses/Settled'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}/groups/{group}/lag:
    get:
      operationId: getLag
      summary: Count the messages of a topic that a group has not acknowledged
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/group'
      responses:
        '200': {$ref: '#/components/responses/Lag'}
        default: {$ref: '#/components/responses/Failure'}
  /topics/{topic}:
    put:
      operationId: createTopic
      summary: Create a topic, unless it exists with these properties
      description: It changes no topic that exists. If that has another value of a property in the body, the status is 409.
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/cluster'
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TopicProperties'}
      responses:
        '200': {$ref: '#/components/responses/Described'}
        default: {$ref: '#/components/responses/Failure'}
    get:
      operationId: getTopic
      summary: Read the properties of a topic
      parameters:
        - $ref: '#/components/parameters/topic'
        - $ref: '#/components/parameters/cluster'
      responses:
        '200': {$ref: '#/components/responses/Described'}
        default: {$ref: '#/components/responses/Failure'}
  /groups/{group}:
    put:
      operationId: createGroup
      summary: Create a consumer group, unless it exists with these properties
      description: It changes no group that exists. If that has another value of a property in the body, the status is 409.
      parameters:
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/cluster'
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/GroupProperties'}
      responses:
        '200': {$ref: '#/components/responses/Described'}
        default: {$ref: '#/components/responses/Failure'}
    get:
      operationId: getGroup
      summary: Read the properties of a consumer group
      parameters:
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/cluster'
      responses:
        '200': {$ref: '#/components/responses/Described'}
        default: {$ref: '#/components/responses/Failure'}
  /groups/{group}/dead-letters:
    get:
      operationId: listDeadLetters
      summary: Count and list the dead letters of a group, without consuming them
      parameters:
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/wantedId'
        - $ref: '#/components/parameters/wantedTopic'
        - $ref: '#/components/parameters/wantedKey'
        - $ref: '#/components/parameters/wantedMessageGroup'
        - $ref: '#/components/parameters/wantedReason'
        - $ref: '#/components/parameters/from'
        - $ref: '#/components/parameters/to'
        - {name: all, in: query, description: Also list those that were resent., schema: {type: boolean}}
        - {name: max, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: The cursor of the previous page., schema: {type: string}}
      responses:
        '200':
          description: A page. The dead letters of each broker come in the order in which they have failed.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DeadLetterList'}
        default: {$ref: '#/components/responses/Failure'}
  /groups/{group}/dead-letters/resend:
    post:
      operationId: resendDeadLetters
      summary: Give dead letters to their group again
      description: It takes all of them, unless parameters choose some. It skips those that were resent before, so it is safe to repeat.
      parameters:
        - $ref: '#/components/parameters/group'
        - $ref: '#/components/parameters/wantedId'
        - $ref: '#/components/parameters/wantedTopic'
        - $ref: '#/components/parameters/wantedKey'
        - $ref: '#/components/parameters/wantedMessageGroup'
        - $ref: '#/components/parameters/wantedReason'
        - $ref: '#/components/parameters/from'
        - $ref: '#/components/parameters/to'
        - {name: again, in: query, description: Also resend those that were resent before., schema: {type: boolean}}
        - {name: toTopic, in: query, description: 'Send them to their topic, where every group gets them again.', schema: {type: boolean}}
        - $ref: '#/components/parameters/dryRun'
      responses:
        '200':
          description: All chosen dead letters are resent.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DeadLettersResent'}
        default: {$ref: '#/components/responses/Failure'}
  /groups/{group}/dead-letters/purge:
    post:
      operationId: purgeDeadLetters
      summary: Delete the dead letters of a group
      parameters:
        - $ref: '#/components/parameters/group'
        - {name: before, in: query, description: 'Keep those from this time on, such as -7d or 2030-01-31T08:00:00Z.', schema: {type: string}}
        - {name: force, in: query, description: Also if some were not resent. Without it the status is then 409., schema: {type: boolean}}
        - $ref: '#/components/parameters/dryRun'
      responses:
        '200':
          description: The dead letters are deleted.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DeadLettersPurged'}
        default: {$ref: '#/components/responses/Failure'}
components:
  securitySchemes:
    basic: {type: http, scheme: basic}
  parameters:
    topic: {name: topic, in: path, required: true, schema: {type: string}}
    group: {name: group, in: path, required: true, description: The consumer group., schema: {type: string}}
    cluster: {name: cluster, in: query, description: Needed only where the name servers know several clusters., schema: {type: string}}
    encoding: {name: Content-Encoding, in: header, schema: {type: string, enum: [gzip, identity]}}
    idempotencyKey: {name: Idempotency-Key, in: header, description: 'Within five minutes, or the window of the topic, only the first request with this value is stored. One with another message gets 422, but a longer batch is stored.', schema: {type: string, maxLength: 255}}
    wantedKey: {name: key, in: query, description: Only the messages with this key., schema: {type: string}}
    wantedId: {name: id, in: query, description: Only the message with this id., schema: {type: string}}
    wantedTopic: {name: topic, in: query, description: Only the dead letters from this topic., schema: {type: string}}
    wantedMessageGroup: {name: messageGroup, in: query, description: Only the dead letters of this message group., schema: {type: string}}
    wantedReason: {name: reason, in: query, description: 'Only the dead letters whose reason has this text, in any case.', schema: {type: string}}
    from: {name: from, in: query, description: 'Only those that have failed from this time on, such as -2h or 2030-01-31T08:00:00Z.', schema: {type: string}}
    to: {name: to, in: query, description: Only those that have failed up to the end of the day or minute or second that it names., schema: {type: string}}
    dryRun: {name: dryRun, in: query, description: 'Only count, and change nothing.', schema: {type: boolean}}
    tag: {name: tag, in: query, schema: {type: string}}
    key: {name: key, in: query, schema: {type: array, items: {type: string}}}
    property: {name: property, in: query, description: NAME=VALUE, schema: {type: array, items: {type: string}}}
    header: {name: header, in: query, description: The name of a header of this request to keep as a property. A webhook has its signature and its type of event there., schema: {type: array, items: {type: string}}}
    messageGroup: {name: messageGroup, in: query, description: The messages of one message group stay in order. The response warns if the topic cannot ensure that., schema: {type: string}}
    dedupHeader: {name: dedupHeader, in: query, description: 'The name of the header that takes the place of Idempotency-Key, such as the id of a webhook''s delivery.', schema: {type: string}}
    messageGroupHeader: {name: messageGroupHeader, in: query, description: The name of the header whose value is the message group., schema: {type: string}}
    delay: {name: delay, in: query, description: The duration until the delivery., schema: {type: string}}
    deliverAt: {name: deliverAt, in: query, description: The time of the delivery in place of delay., schema: {type: string, format: date-time}}
    invisible: {name: invisible, in: query, description: How long from now the messages are hidden., schema: {type: string, default: 30s}}
    receipt: {name: receipt, in: query, schema: {type: array, items: {type: string}}}
  requestBodies:
    Receipts:
      description: Receipts besides those in the URL.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Receipts'}
  responses:
    Sent:
      description: All messages are stored.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Sent'}
    Received:
      description: The messages, or none if the wait is over.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Received'}
    Settled:
      description: All receipts have worked.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Settled'}
    Described:
      description: The topic or the group exists.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Described'}
    Lag:
      description: The counts of all brokers together.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Lag'}
    Failure:
      description: |
        The request has failed, wholly or in part.
        Correct it after 400 (malformed), 401 (no valid user), 403 (not allowed), 404 (no such topic or group), 405 (wrong method), 413 (too large) and 415 (unknown encoding).
        After 409 the topic or the group exists with other properties, or creating it would do harm, or dead letters cannot be resent or purged as asked.
        After 410 the receipt has ended.
        After 422 the Idempotency-Key belongs to another message.
        Repeat it after 408 (slow body), 429 (a rate or the memory), 500, 503 (no master) and 504 (not acknowledged in time).
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Failure'}
  schemas:
    Receipts:
      type: object
      properties:
        receipts: {type: array, maxItems: 1024, items: {type: string}}
        reason: {type: string, description: 'Only for a nack or a reject, in place of the parameter.'}
    Sent:
      type: object
      required: [stored]
      properties:
        stored: {type: integer, description: It includes the messages that an earlier request has stored.}
        duplicate: {type: boolean, description: Present if earlier requests have stored all the messages.}
        warnings: {$ref: '#/components/schemas/Warnings'}
        messages: {type: array, items: {$ref: '#/components/schemas/Place'}}
    Received:
      type: object
      required: [messages]
      properties:
        messages: {type: array, items: {$ref: '#/components/schemas/Message'}}
        warnings: {$ref: '#/components/schemas/Warnings'}
    Settled:
      type: object
      required: [results]
      properties:
        results: {type: array, items: {$ref: '#/components/schemas/Result'}}
    Failure:
      type: object
      required: [code, error]
      properties:
        code: {type: string, description: The name of a status code of RocketMQ's gRPC protocol.}
        error: {type: string}
        stored: {type: integer, description: Present if a part of a batch is acknowledged.}
        warnings: {$ref: '#/components/schemas/Warnings'}
        messages: {type: array, items: {$ref: '#/components/schemas/Place'}}
        results: {type: array, items: {$ref: '#/components/schemas/Result'}}
    TopicProperties:
      description: The flags of "gantry topic create". One that is left out gets its default.
      type: object
      additionalProperties: false
      properties:
        type: {type: string, description: 'The only kind of messages that may be sent: normal, fifo, delay, transaction, and others. Without it the topic takes any.'}
        queues: {type: integer, description: The queues on each broker.}
        write-queues: {type: integer, description: The queues of each broker that producers write.}
        read-queues: {type: integer, description: The queues of each broker that consumers read.}
        retention: {type: string, description: 'How long messages are kept, such as 6h, 30d or forever.'}
        permission: {type: string, description: 'What clients may do: read-write, read-only, write-only or none.'}
        send-rate: {type: integer, description: The most messages a second to each broker.}
        send-bytes: {type: string, description: 'The most bytes a second to each broker, such as 10MiB.'}
        dedup: {type: string, description: 'For how long a repeated send is not stored again, such as 5m, or default or off.'}
        compaction: {type: boolean, description: Keep only the newest message of each key.}
    GroupProperties:
      description: The flags of "gantry group create". One that is left out gets its default.
      type: object
      additionalProperties: false
      properties:
        order: {type: string, description: 'What is delivered in order: each message group (key), each queue (queue), or nothing (none).'}
        ordered: {type: boolean, description: The same as the order queue.}
        retries: {type: integer, description: The retries before a message becomes a dead letter.}
        retry-delays: {type: string, description: 'The delays before the retries, such as 2s,15s,1m. The last repeats.'}
        retry-policy: {type: string, description: The same as the JSON of RocketMQ's groupRetryPolicy.}
        keep-unread: {type: [boolean, string], description: "With true, unread messages are kept even while the group is idle. With false, they expire while it is in use too. The default is default."}
        consume: {type: boolean, description: Whether the group may consume.}
        rate: {type: integer, description: The most messages a second from each broker.}
        prefetch: {type: [integer, string], description: 'The most unacknowledged messages of a consumer from each broker, or unlimited, or default. The HTTP workers of one address are one consumer.'}
        broadcast: {type: boolean, description: Whether remoting clients may consume by broadcast.}
        subscription-conflict: {type: string, description: 'What a message for a worker with another filter does: default, wait or skip. By default it waits.'}
        subscription-wait: {type: string, description: How long such a message waits before it becomes a dead letter.}
    Described:
      type: object
      required: [name, properties]
      properties:
        created: {type: boolean, description: After a PUT it is false if all brokers had it already.}
        name: {type: string}
        properties: {type: object, additionalProperties: {type: string}, description: 'All properties, as texts. A PUT accepts them in this form too.'}
        warnings: {$ref: '#/components/schemas/Warnings'}
    Lag:
      type: object
      required: [lag, ready, inFlight, retrying, waitingForKey, oldestWaitsMs]
      properties:
        lag: {type: integer, format: int64, description: The sum of the other counts. Delayed messages count once they are due. Dead letters do not count.}
        ready: {type: integer, format: int64, description: A receive would get these messages now.}
        inFlight: {type: integer, format: int64, description: A worker has these messages.}
        retrying: {type: integer, format: int64, description: A worker has given these messages back. They wait for their retry.}
        waitingForKey: {type: integer, format: int64, description: These messages wait for an earlier one of their message group, or of their queue if the group is ordered by queue.}
        oldestWaitsMs: {type: integer, format: int64, description: How long the oldest message of the lag has waited.}
        warnings: {$ref: '#/components/schemas/Warnings'}
    Warnings:
      description: What the request has not done as its sender may expect, and what to do about it. Log these texts.
      type: array
      items: {type: string}
    Envelope:
      type: object
      additionalProperties: false
      properties:
        body: {description: A string stands for its text. Any other value is stored as its JSON.}
        bodyBase64: {type: string, contentEncoding: base64}
        tag: {type: string}
        keys: {type: array, items: {type: string}}
        properties: {type: object, additionalProperties: {type: string}}
        messageGroup: {type: string}
        delay: {type: string}
        deliverAt: {type: string, format: date-time}
    Place:
      description: Where a message is stored, or null if it is not acknowledged. The order is that of the request.
      type: [object, 'null']
      required: [broker, queue]
      properties:
        id: {type: string, description: Absent only for a duplicate in a batch.}
        broker: {type: string}
        queue: {type: integer}
        offset: {type: integer, format: int64, description: Absent for a delayed message and where the id is absent.}
        recallHandle: {type: string, description: Present for a delayed message.}
        duplicate: {type: boolean, description: An earlier request has stored the message. The other fields describe that copy.}
    DelayedList:
      type: object
      required: [messages, more]
      properties:
        messages: {type: array, items: {$ref: '#/components/schemas/Delayed'}}
        more: {type: boolean, description: There may be further messages beyond max.}
        warnings: {$ref: '#/components/schemas/Warnings'}
    Recalled:
      type: object
      required: [recalled, alreadyRecalled, left, messages]
      properties:
        recalled: {type: integer, description: The messages that this request has cancelled.}
        alreadyRecalled: {type: integer, description: Those that an earlier request has cancelled.}
        left: {type: integer, description: "Those that will be delivered because they have a delay level, are due within the current second, or share their id with a message of another key."}
        messages: {type: array, maxItems: 100, description: The first of those that this request has cancelled., items: {$ref: '#/components/schemas/Delayed'}}
        warnings: {$ref: '#/components/schemas/Warnings'}
    Delayed:
      type: object
      required: [id, broker, deliverAt]
      properties:
        id: {type: string}
        broker: {type: string}
        deliverAt: {type: string, format: date-time}
        keys: {type: array, description: Absent in the response to a recall., items: {type: string}}
        delayLevel: {type: integer, description: Present for a message with a delay level. It cannot be recalled.}
    Message:
      type: object
      required: [id, sentAt, attempt, receipt]
      properties:
        id: {type: string}
        body: {type: string, description: Present if the body is UTF-8.}
        bodyBase64: {type: string, contentEncoding: base64, description: Present for any other body.}
        compressed: {type: boolean, description: The body is still as its producer has compressed it.}
        tag: {type: string}
        keys: {type: array, items: {type: string}}
        properties: {type: object, additionalProperties: {type: string}}
        messageGroup: {type: string}
        originalTopic: {type: string, description: The topic from which a dead letter has come.}
        reason: {type: string, description: What the last nack of a dead letter has given as its reason.}
        sentAt: {type: string, format: date-time}
        attempt: {type: integer, description: 1 for the first delivery.}
        receipt: {type: string}
    DeadLetterList:
      type: object
      required: [count, resent, messages, more]
      properties:
        count: {type: integer, format: int64, description: 'All dead letters of the group that were not resent, whatever the parameters choose.'}
        resent: {type: integer, format: int64, description: Those that were resent and are still stored.}
        messages: {type: array, items: {$ref: '#/components/schemas/DeadLetter'}}
        more: {type: boolean}
        cursor: {type: string, description: Present if there are more. Give it with the same parameters to get them.}
        warnings: {$ref: '#/components/schemas/Warnings'}
    DeadLetter:
      type: object
      required: [id, offsetId, sentAt, failedAt, attempts]
      properties:
        id: {type: string, description: The id that the producer has got.}
        offsetId: {type: string, description: The id of this dead letter alone. The parameter id takes either.}
        body: {type: string, description: Present if the body is UTF-8.}
        bodyBase64: {type: string, contentEncoding: base64, description: Present for any other body.}
        compressed: {type: boolean, description: The body is still as its producer has compressed it.}
        tag: {type: string}
        keys: {type: array, items: {type: string}}
        properties: {type: object, additionalProperties: {type: string}}
        messageGroup: {type: string}
        originalTopic: {type: string}
        reason: {type: string, description: Why its last attempt has failed.}
        attempts: {type: integer, description: How often it was delivered.}
        sentAt: {type: string, format: date-time}
        failedAt: {type: string, format: date-time}
        resentAt: {type: string, format: date-time, description: Present if it was resent.}
    DeadLettersResent:
      type: object
      required: [resent, skipped, dryRun]
      properties:
        resent: {type: integer, format: int64}
        skipped: {type: integer, format: int64, description: Those that had been resent before.}
        dryRun: {type: boolean}
        warnings: {$ref: '#/components/schemas/Warnings'}
    DeadLettersPurged:
      type: object
      required: [purged, purgedResent, dryRun]
      properties:
        purged: {type: integer, format: int64, description: The deleted dead letters that had not been resent.}
        purgedResent: {type: integer, format: int64, description: The other deleted ones.}
        dryRun: {type: boolean}
        warnings: {$ref: '#/components/schemas/Warnings'}
    Result:
      description: The outcome for one receipt. The order is that of the request.
      type: object
      required: [ok]
      properties:
        ok: {type: boolean}
        receipt: {type: string, description: After extend it replaces the previous receipt.}
        code: {type: string}
        error: {type: string}
