// EventsClient: sends the requests of `posthouse events` to the socket of this machine's node, or to the API of another
// node. It prints the errors.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "cli/node.h"
#include "service/http/client.h"

namespace ph::io {
class IoLoop;
}

namespace ph::cli {

struct EventsOptions : NodeOptions {
  std::string url;  // empty: the node of this machine
  std::string key, secret_file, ca_file;
  std::string category;
};

/// Adds the options of add_node_options(), and those for another node unless an SSH client runs this process.
void add_client_options(CLI::App& verb, EventsOptions& options);
/// Returns the query with the parameters that have a value.
std::string query_text(const Parameters& parameters);
/// Returns the target of a request: the path of the category, `rest`, and the parameters that have a value.
std::string events_target(const EventsOptions& options, const std::string& rest, const Parameters& parameters = {});

class EventsClient {
 public:
  using OnPart = std::function<void(ByteView part)>;

  /// `options` must outlive the client.
  explicit EventsClient(const EventsOptions& options);
  ~EventsClient();

  /// Returns the body of a successful response; nullopt after an error. With `on_part`, the body goes there as it
  /// arrives, and only its head has a timeout.
  std::optional<std::string> send(http::Request request, const OnPart& on_part = {});
  /// The same, but returns each response, and prints no error of the request.
  Result<http::Response> ask(http::Request request, const OnPart& on_part = {});
  /// Returns the exit code for the last request.
  int code() const { return code_; }

 private:
  Result<> open_remote();
  Result<http::Response> send_remote(http::Request request, const OnPart& on_part);

  const EventsOptions& options_;
  int code_ = 0;
  std::optional<std::string> socket_;
  std::string authorization_;
  http::Destination destination_;
  std::unique_ptr<io::IoLoop> loop_;  // null: no request went to another node
  std::unique_ptr<http::Client> client_;
};

}  // namespace ph::cli
