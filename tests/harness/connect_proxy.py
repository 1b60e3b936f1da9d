"""An HTTP proxy on loopback that supports CONNECT and knows a few names."""
import select
import socket
import socketserver
import threading


class ConnectProxy(socketserver.ThreadingTCPServer):
    """`names`: "host:port" as clients request it -> a port on loopback. `authorization`: the required header value."""
    daemon_threads = True

    def __init__(self, names, authorization):
        super().__init__(("127.0.0.1", 0), None)
        self.names, self.authorization, self.port = names, authorization, self.server_address[1]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := request.recv(1)):
            head += byte
        lines = head.decode().split("\r\n")
        if f"Proxy-Authorization: {self.authorization}" not in lines:
            request.sendall(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
            return
        with socket.create_connection(("127.0.0.1", self.names[lines[0].split()[1]])) as server:
            request.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            others = {request: server, server: request}
            while (ready := select.select(others, [], [], 120)[0]) and (data := ready[0].recv(65536)):
                others[ready[0]].sendall(data)
