#include "codec/mqtt/text.h"

#include <algorithm>
#include "base/utf8.h"

namespace ph::mqtt {
namespace {

constexpr ByteView kShare = "$share/";
constexpr ByteView kQueue = "$queue/";

ByteView next_level(ByteView& rest, bool& more) {
  const size_t slash = rest.find('/');
  more = slash != ByteView::npos;
  ByteView level = rest.substr(0, slash);
  rest = more ? rest.substr(slash + 1) : ByteView{};
  return level;
}

}  // namespace

bool utf8_valid(ByteView text, bool nul_allowed) {
  return is_utf8(text) && (nul_allowed || !text.contains('\0'));
}

bool topic_valid(ByteView topic) {
  // Two fast searches; find_first_of() would search for each byte.
  return !topic.empty() && topic.find('+') == ByteView::npos && topic.find('#') == ByteView::npos;
}

bool filter_valid(ByteView filter) {
  if (filter.starts_with(kShare) || filter.starts_with(kQueue)) {
    const auto shared = shared_filter(filter);
    if (!shared) return false;
    filter = shared->filter;
  }
  if (filter.empty()) return false;
  for (size_t i = 0; i < filter.size(); ++i) {
    if (filter[i] != '+' && filter[i] != '#') continue;
    const bool begins = i == 0 || filter[i - 1] == '/';
    const bool last = i + 1 == filter.size();
    if (!begins) return false;
    if (filter[i] == '#' ? !last : !last && filter[i + 1] != '/') return false;
  }
  return true;
}

size_t topic_levels(ByteView topic) {
  return static_cast<size_t>(std::count(topic.begin(), topic.end(), '/')) + 1;
}

std::optional<SharedFilter> shared_filter(ByteView filter) {
  if (filter.starts_with(kQueue) && filter.size() > kQueue.size())
    return SharedFilter{{}, filter.substr(kQueue.size())};
  if (!filter.starts_with(kShare)) return std::nullopt;
  filter.remove_prefix(kShare.size());
  const size_t slash = filter.find('/');
  if (slash == 0 || slash == ByteView::npos) return std::nullopt;
  SharedFilter out{filter.substr(0, slash), filter.substr(slash + 1)};
  if (out.filter.empty() || out.group.find_first_of("+#") != ByteView::npos) return std::nullopt;
  return out;
}

bool matches(ByteView filter, ByteView topic) {
  if (topic.starts_with('$') && (filter.starts_with('+') || filter.starts_with('#'))) return false;
  bool filter_more = true;
  bool topic_more = true;
  for (;;) {
    const ByteView want = next_level(filter, filter_more);
    if (want == "#") return true;
    const ByteView have = next_level(topic, topic_more);
    if (want != "+" && want != have) return false;
    if (!topic_more) return !filter_more || filter == "#";  // "a/#" matches "a" too
    if (!filter_more) return false;
  }
}

}  // namespace ph::mqtt
