#include "core/http_output/time_refusal.h"

#include <algorithm>

#include "base/number_text.h"
#include "codec/event/event_time.h"
#include "core/http_output/outgoing.h"

namespace ph::post {
namespace {

/// Visits the second of each time that follows `phrase`.
template <class Visit>
void for_each_second(ByteView text, ByteView phrase, const Visit& visit) {
  for (size_t at = text.find(phrase); at != ByteView::npos; at = text.find(phrase)) {
    text.remove_prefix(at + phrase.size());
    if (const auto time = event::parse_time(text.substr(0, text.find_first_not_of("0123456789-+:.TZ"))))
      visit(*time - *time % kSecondNs);
  }
}

ByteView text_after(ByteView text, ByteView phrase) {
  const size_t at = text.find(phrase);
  return at == ByteView::npos ? ByteView() : text.substr(at + phrase.size());
}

}  // namespace

TimeRefusal read_loki_refusal(ByteView text) {
  TimeRefusal out;
  out.old = text.contains("timestamp too old");
  out.ahead = text.contains("timestamp too new");
  out.behind = text.contains("entry too far behind") || text.contains("entry out of order");
  for_each_second(text, "oldest acceptable timestamp is: ", [&](int64_t time) {
    out.limit_ns = out.refused_before_ns = std::max(out.refused_before_ns, time);
  });
  for (const ByteView phrase : {"timestamp too old: ", "entry timestamp is: "})
    for_each_second(text, phrase,
                    [&](int64_t time) { out.refused_before_ns = std::max(out.refused_before_ns, time + kSecondNs); });
  for_each_second(
      text, "timestamp too new: ", [&](int64_t time) { out.refused_from_ns = std::min(out.refused_from_ns, time); });
  const ByteView totals = text_after(text, "total ignored: ");
  out.ignored = number_at_start<uint64_t>(totals);
  out.seen = number_at_start<uint64_t>(text_after(totals, " out of "));
  return out;
}

TimeRefusal read_bulk_refusal(ByteView reason) {
  TimeRefusal out;
  out.old = reason.contains("outside of ranges of currently writable indices") ||
            reason.contains("time series index @timestamp value");
  for (const ByteView phrase : {"writable indices [[", "must be larger than "})
    for_each_second(reason, phrase, [&](int64_t time) { out.limit_ns = time; });
  return out;
}

}  // namespace ph::post
