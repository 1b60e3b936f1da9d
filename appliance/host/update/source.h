// UpdateSource: reads an update from a file, from standard input or from a web server. It runs with the rights of the
// user, not as root: only verified chunks reach the disk.
//
// Downloads use curl, which takes proxy and certificates from the usual variables (https_proxy, no_proxy,
// CURL_CA_BUNDLE). Variables that are not set come from the settings of the appliance, kDownloadEnvironment. An
// interrupted transfer continues at the same byte.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/result.h"
#include "host/update/update_file.h"

namespace ph::update {

namespace source_errors {
inline constexpr ErrorCode failed{"update.source_failed"};
inline constexpr ErrorCode no_ranges{"update.no_ranges"};  // the server sends only whole files
}  // namespace source_errors

/// Interruptions without a received byte between them, after which a download fails.
inline constexpr unsigned kDownloadAttemptsMax = 10;

/// Lines NAME=VALUE, made from the table [system] of the configuration.
inline constexpr const char* kDownloadEnvironment = "/run/posthouse-system/environment";

/// Returns the variables of this process, and those of `file` that it does not have.
std::vector<std::string> download_environment(const std::string& file);

class UpdateSource {
 public:
  virtual ~UpdateSource() = default;
  /// Reads at most `into.size()` bytes; 0 at the end.
  virtual Result<size_t> read(std::span<char> into) = 0;
  /// Continues `count` bytes later, without a transfer of them if the source allows that.
  virtual Result<> skip(uint64_t count) = 0;
  /// Returns false for a stream, which transfers each byte.
  virtual bool can_select() const = 0;
  /// Makes read() return only these ranges of the file, one after the other. None is empty. skip() is then invalid.
  virtual void select(std::vector<Range> ranges) = 0;

  /// Opens a file, "-" (standard input) or an address http:// or https://.
  static Result<std::unique_ptr<UpdateSource>> open(const std::string& place);
};

}  // namespace ph::update
