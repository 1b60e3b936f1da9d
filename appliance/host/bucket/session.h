// Session: the requests of a command to the bucket of an upstream. Each function waits for its result, and tries all
// addresses a few times. One thread at a time.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "codec/s3/documents.h"
#include "io/loop.h"
#include "io/tls/crypto.h"
#include "service/s3/client.h"

namespace ph::bucket {

inline constexpr ErrorCode kRequestFailed{"bucket.request_failed"};

class Session {
 public:
  static constexpr size_t kListedMax = 2'000'000;  // entries of a folder; more: list() fails

  /// Errors: tls.*.
  static Result<std::unique_ptr<Session>> open(const settings::Upstream& upstream);
  Session(const settings::Upstream& upstream, const std::shared_ptr<port::TlsContext>& tls);

  /// Returns nullopt if there is no such key. Errors here and below: bucket.request_failed, s3.bad_credentials.
  Result<std::optional<http::Response>> get(const std::string& key, size_t bytes_max);
  /// Writes an object if it still has this ETag or, for an empty one, if it is missing. Returns false otherwise.
  Result<bool> replace(const std::string& key, const std::string& etag, std::string body);
  Result<> remove(const std::string& key);
  /// Returns the objects and folders in `folder` that sort behind `after`. All three have the names below `folder`.
  Result<s3::Listing> list(const std::string& folder, const std::string& after = {});

  /// Returns the time of the last response by the server's clock, which all clients share. It has whole seconds.
  WallTime server_time() const { return server_time_; }
  /// Returns "bucket/prefix/key".
  std::string path_of(const std::string& key) const;
  /// Waits before a further attempt.
  void back_off(unsigned failures);

 private:
  Result<http::Response> ask(const s3::Call& call);
  std::unexpected<Error> refusal(const http::Response& response, const std::string& key) const;

  io::IoLoop loop_;
  io::MbedCrypto crypto_;
  s3::Client client_;
  size_t server_ = 0;
  WallTime server_time_{};
  Instant answered_at_{};
};

}  // namespace ph::bucket
