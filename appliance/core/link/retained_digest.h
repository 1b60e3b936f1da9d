// The digests by which two sites find the retained values that differ, and the messages that carry them
// (service/events/docs/retained_state.md). Pure.
//
// A template can change a topic on its way, and a filter can change a payload. So a digest covers only the stamps of
// the values and deletions, and the receiver stores each of them with the bucket of its topic at the sender.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/retained_stamp.h"
#include "codec/peer/fields.h"
#include "core/link/retained_runs.h"

namespace ph::link {

inline constexpr uint32_t kRetainedBuckets = 4096;

/// Returns the bucket of a topic, below kRetainedBuckets.
uint32_t retained_bucket(ByteView topic);
/// Returns the hash of one value or deletion. A digest is the sum of these.
uint32_t retained_hash(RetainedStamp stamp, uint32_t bucket);

/// How a value has come to a broker: port::Message::path. The low bits are its bucket.
class RetainedPath {
 public:
  /// By a route with an {mqtt} target.
  static RetainedPath of_route(ByteView category, ByteView topic_template);
  /// By the [[upstream.subscribe]] tables of a link.
  static RetainedPath of_subscription(ByteView upstream);

  /// Returns the number that is stored with a value of this bucket. It is never 0.
  uint32_t with_bucket(uint32_t bucket) const { return first_ | bucket % kRetainedBuckets; }

 private:
  explicit RetainedPath(uint64_t hash);

  uint32_t first_;
};

/// The sums of a set of values in 2^n parts. Part i has the buckets whose low n bits are i.
using RetainedDigests = std::vector<uint32_t>;

/// Returns the number of parts that suits this many values. A difference then costs about eight values, and the
/// digests cost less than a byte for each value.
size_t digest_parts(uint64_t values, size_t parts_max = kRetainedBuckets);
/// Returns true for a number that digest_parts() can return.
bool is_digest_size(size_t parts);

/// The sum of one origin's values on a route.
struct RetainedTotal {
  uint64_t origin = 0;
  uint32_t sum = 0;
  uint32_t parts = 0;   // in which the receiver sends its digests if its sum differs
  uint64_t newest = 0;  // version
  PH_FIELDS(origin, sum, parts, newest)
};
/// Travels along a route, behind the messages that it describes.
struct RetainedSummary {
  static constexpr size_t kOriginsMax = 1024;  // a route with more origins sends several summaries

  std::vector<RetainedTotal> totals;
  PH_FIELDS(totals)
};

struct RetainedParts {
  uint64_t origin = 0;
  RetainedDigests digests;  // empty: the receiver has no value of this origin
  uint64_t above = 0;       // the receiver has published the lower versions itself, and needs none of them
  PH_FIELDS(origin, digests, above)
};

/// Tells a writer that its value has lost against one that seems to be older. The writer decides whether to raise it.
struct BeatenValue {
  uint64_t version = 0;  // with `origin`: the RetainedStamp of the loser
  uint64_t origin = 0;
  uint64_t winner = 0;  // version
  uint64_t winner_age_ms = 0;
  bool winner_age_unknown = false;  // it is older than that by a downtime of unknown length
  PH_FIELDS(version, origin, winner, winner_age_ms, winner_age_unknown)

  RetainedStamp stamp() const { return {version, origin}; }
};
using BeatenValues = std::map<RetainedStamp, BeatenValue>;
inline constexpr size_t kBeatenValuesMax = 4096;      // that a node keeps
inline constexpr size_t kBeatenValuesPerFrame = 256;  // of about 40 bytes

/// The body of a COMPARE frame, which travels against the direction of the events.
struct RetainedRequest {
  /// The marks of nodes (codec/event/passed_nodes.h). In an answer, those that the summary, the values or the wills
  /// have passed, of which each node removes its own from the end. Otherwise those that this request has passed.
  std::string marks;
  std::string category;
  std::vector<RetainedParts> differing;  // the digests of the origins whose sums differ
  std::vector<BeatenValue> beaten;
  std::vector<uint64_t> published_wills;  // the ids of those that the receiver has published
  bool wills_differ = false;
  bool wants_will_sum = false;
  PH_FIELDS(marks, category, differing, peer::kMayEnd, beaten, published_wills, wills_differ, wants_will_sum)

  /// Returns false if it asks each sender for a new summary.
  bool is_answer() const {
    return !differing.empty() || !beaten.empty() || !published_wills.empty() || wills_differ || wants_will_sum;
  }
};

}  // namespace ph::link
