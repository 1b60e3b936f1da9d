// Client: sends requests to the bucket of an upstream, with Signature Version 4. The output and the readers use it.
// It contacts only the configured addresses: it follows no redirect, and asks no metadata service. Loop only.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/s3/credentials.h"
#include "core/settings/s3_upstream.h"
#include "core/settings/upstream.h"
#include "port/crypto.h"
#include "service/events/read_secret.h"
#include "service/http/client.h"

namespace ph::s3 {

struct Call {
  std::string method = "GET";
  std::string key;  // below the prefix of the upstream; empty: the bucket itself
  std::map<std::string, std::string> query{};
  std::map<std::string, std::string> fields{};  // with names in lower case
  Slice body{};
  size_t response_max = 1UL << 20;
};

class Client {
 public:
  /// Requires checked settings.
  Client(const settings::Upstream& upstream, const std::shared_ptr<port::TlsContext>& tls, port::Loop& loop,
         port::Network& network, const port::Crypto& crypto, relay::ReadSecret read_secret);

  /// Calls `done` later, as http::Client does, unless it fails. Errors: s3.bad_credentials.
  Result<> send(size_t server, Call call, http::Client::Done done);
  const std::vector<http::Destination>& servers() const { return servers_; }
  const settings::S3Upstream& settings() const { return settings_; }
  /// Returns the cause of an unwanted response, with the remedy if it is known.
  std::string explain(const http::Response& response) const;
  /// Returns a text about the difference between the clocks; empty if it is harmless.
  std::string clock_fault(const http::Response& response) const;

 private:
  Result<Credentials> credentials() const;
  void add_headers(Call& call) const;
  http::Request signed_request(Call& call, const http::Destination& to, const Credentials& as) const;

  const settings::S3Upstream settings_;
  const settings::ServerLogin login_;
  std::map<std::string, std::string> headers_;  // of the settings, as they are signed
  port::Loop& loop_;
  const port::Crypto& crypto_;
  const relay::ReadSecret read_secret_;
  std::vector<http::Destination> servers_;
  http::Client http_;
};

/// Returns the code of an error response, such as "NoSuchKey"; empty if it has none.
std::string error_code(const http::Response& response);
/// Returns true if the object exists, but its storage class permits no download until someone restores it.
bool is_archived(const http::Response& response);
/// Returns the time in a header field, such as Date.
std::optional<WallTime> time_field(const http::Response& response, ByteView name);

}  // namespace ph::s3
