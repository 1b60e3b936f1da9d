// LsdRequest: builds a request of the LSD protocol from events, and checks the response. Used by
// lsd_upstream; pure.
//
// Tokens: inode = the stream's id, offset = the position after the event's last line. Both survive a restart, so a
// receiver could use them to detect repeated events; real LSD servers do not.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/lsd/frames.h"
#include "core/delivery/request.h"
#include "core/envelope/envelope.h"

namespace ph::relay {

struct LsdRequestOptions {
  bool gzip = false;  // for events with at least kGzipMin bytes of lines
  std::optional<envelope::Here> envelope{};
};

class LsdRequest {
 public:
  static constexpr size_t kGzipMin = 1024;
  static constexpr size_t kRunBytes = 256 * 1024;  // small blocks of a category are combined up to this size

  LsdRequest();
  /// Adds the lines in order: one event for each block, or one for several small blocks of a category. Returns false if
  /// they exceed a frame.
  bool add(const post::Request& events, const LsdRequestOptions& options);
  size_t events() const { return tokens_.size(); }
  /// Returns the frame. Call it once, after add().
  Slice take_frame();
  /// Returns true if the response has exactly the tokens of the request, including duplicates.
  bool answered_by(std::vector<lsd::Token> answer) const;

 private:
  struct Run;
  void put(Run& run, const LsdRequestOptions& options);
  void put(ByteView category, lsd::Token token, ByteView lines, const LsdRequestOptions& options);

  std::string frame_;
  std::vector<lsd::Token> tokens_;
};

}  // namespace ph::relay
