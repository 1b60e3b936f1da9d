// LsdRequest: builds a request of the LSD protocol from batches of sources, and checks the response. Used by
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
#include "core/envelope/envelope.h"
#include "port/event_source.h"

namespace ph::relay {

struct LsdRequestOptions {
  bool gzip = false;  // for events with at least kGzipMin bytes of lines
  bool json = false;  // MQTT messages become JSON objects instead of their payload
  std::optional<envelope::Here> envelope{};
};

/// Part of a batch that this protocol can never transmit.
struct LsdUnsendable {
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  Slice block;
  std::string reason;
};

class LsdRequest {
 public:
  static constexpr size_t kGzipMin = 1024;
  static constexpr size_t kGrowthMax = 8;          // a control character in JSON has six bytes, an empty line three
  static constexpr size_t kRunBytes = 256 * 1024;  // small blocks of a category are combined up to this size

  LsdRequest();
  /// Adds the lines of a batch, in order: one event for each block, or one for several small blocks of a category.
  void add(const port::Batch& batch, const LsdRequestOptions& options, std::vector<LsdUnsendable>& unsendable);
  /// Returns true if a batch of this size fits in any encoding. An empty request accepts any batch.
  bool takes(size_t batch_bytes) const { return empty() || bytes() + kGrowthMax * batch_bytes <= lsd::kLengthMax; }
  /// Returns true if there is nothing to send, for example after a batch of gaps.
  bool empty() const { return tokens_.empty(); }
  size_t bytes() const { return frame_.size(); }
  size_t events() const { return tokens_.size(); }
  /// Returns the frame. Call it once, after adding all batches.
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
