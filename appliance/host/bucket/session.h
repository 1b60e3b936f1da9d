// Session: the requests of a command to the bucket of an upstream. Each function waits for its result, and tries all
// addresses a few times. One thread at a time.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "codec/s3/documents.h"
#include "io/loop.h"
#include "io/tls/crypto.h"
#include "service/s3/client.h"

namespace ph::bucket {

inline constexpr ErrorCode kRequestFailed{"bucket.request_failed"};
inline constexpr ErrorCode kResponseTooLong{"bucket.response_too_long"};

class Session {
 public:
  static constexpr size_t kListedMax = 4'000'000;        // entries of a folder; more: a listing fails
  static constexpr size_t kListedBytesMax = 64UL << 20;  // memory of the result of list(); more: it fails

  /// Errors: tls.*.
  static Result<std::unique_ptr<Session>> open(const settings::Upstream& upstream);
  Session(const settings::Upstream& upstream, const std::shared_ptr<port::TlsContext>& tls);

  /// Returns nullopt if there is no such key. With `from`, it requests the range of `bytes_max` bytes that begins
  /// there. Errors here and below: bucket.request_failed, bucket.response_too_long, s3.bad_credentials.
  Result<std::optional<http::Response>> get(const std::string& key, size_t bytes_max,
                                            std::optional<uint64_t> from = {});
  /// Writes an object if it still has this ETag or, for an empty one, if it is missing. Returns false otherwise.
  Result<bool> replace(const std::string& key, const std::string& etag, std::string body);
  Result<> remove(const std::string& key);
  /// Returns the objects and folders in `folder` that sort behind `after`. All three have the names below `folder`.
  Result<s3::Listing> list(const std::string& folder, const std::string& after = {});
  /// Passes the same to `visit` page by page, until that returns false. `page_keys`: 0 lets the server choose.
  Result<> list_pages(const std::string& folder, const std::string& after, size_t page_keys,
                      const std::function<bool(const s3::Listing& page)>& visit);
  /// Returns true if the server's last response has denied the access.
  bool denied() const { return denied_; }
  /// Returns true if it was about an object in an archive.
  bool archived() const { return archived_; }
  const settings::S3Upstream& settings() const { return client_.settings(); }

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
  bool denied_ = false;
  bool archived_ = false;
};

}  // namespace ph::bucket
