"""Share consumers that workers.py controls, one per connection. That file describes the commands."""

from socketserver import StreamRequestHandler, ThreadingTCPServer

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Producer, ShareConsumer


class Worker(StreamRequestHandler):
    def open(self, bootstrap: str, group: str, topic: str, mode: str, limit: str) -> None:
        config = {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": mode}
        self.client = ShareConsumer(config | ({} if limit == "0" else {"max.poll.records": limit}))
        self.client.subscribe([topic])

    def poll(self) -> str:
        self.held = list(self.client.poll(0.2))
        for record in self.held:
            if record.error():
                raise KafkaException(record.error())
        return " ".join(f"{each.offset()}:{each.delivery_count()}:{each.value().decode()}" for each in self.held)

    def acknowledge(self, *types: str) -> str:
        for index, name in enumerate(types):
            self.client.acknowledge(self.held[index], AcknowledgeType[name.upper()])
        results = self.client.commit_sync().values()
        return str(next((error.args[0].code() for error in results if error), 0 if results else -1))

    def producer(self, bootstrap: str) -> None:
        self.client = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})

    def produce(self, topic: str, value: str) -> None:
        errors: list[KafkaError | None] = []
        self.client.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        self.client.flush()
        if errors != [None]:
            raise KafkaException(*errors)

    def close(self) -> None:
        self.client.close()

    def handle(self) -> None:
        for line in self.rfile:
            command, *arguments = line.decode().split()
            try:
                reply = f"ok {getattr(self, command)(*arguments) or ''}"
            except KafkaException as error:
                reply = f"error {error!r}"
            self.wfile.write(f"{reply}\n".encode())


class Server(ThreadingTCPServer):
    request_queue_size = 200


if __name__ == "__main__":
    with Server(("127.0.0.1", 0), Worker) as server:
        print(server.server_address[1], flush=True)
        server.serve_forever()
