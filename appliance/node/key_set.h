// KeySet: the keys for tokens that a server publishes as a JSON Web Key Set. It reads the set again at an interval, and
// keeps the last one in the store, so that a start during an outage of the server has keys. Event plane's loop.
//
//   j/jwks   sized URL; then the set, as the server has sent it
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/security/jwt.h"
#include "core/settings/access.h"
#include "node/ports.h"
#include "service/http/client.h"

namespace ph::node {

struct KeySetOptions {
  settings::HttpServer server;
  Duration refresh{};
  std::shared_ptr<port::TlsContext> tls{};  // null: plain
};

class KeySet {
 public:
  /// `changed` runs when keys() has changed after a request.
  KeySet(const Ports& ports, std::function<void()> changed);

  /// Reads the set at once. With another URL, the keys of the previous one end.
  void configure(std::optional<KeySetOptions> options);
  const std::vector<security::JwtKey>& keys() const { return keys_; }
  /// Returns why the last request has failed; empty if it has not.
  const std::string& trouble() const { return trouble_; }

 private:
  void request();
  Result<> use(const std::string& text);
  void on_response(const Result<http::Response>& response);

  const Ports& ports_;
  const std::function<void()> changed_;
  http::Client client_;
  std::unique_ptr<port::Timer> timer_;
  std::optional<KeySetOptions> options_;
  uint64_t request_ = 0;
  std::string text_;
  std::vector<security::JwtKey> keys_;
  std::string trouble_;
};

}  // namespace ph::node
