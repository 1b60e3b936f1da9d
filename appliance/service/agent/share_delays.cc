#include "service/agent/share_delays.h"

#include <algorithm>
#include <string>

#include "port/read_range.h"
#include "service/agent/past_files.h"
#include "service/agent/source_options.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

constexpr Duration kSharePatience = 5s;
constexpr Duration kAttributeCache = 65s;  // NFS keeps size and time of a file for up to a minute
constexpr Duration kZerosRetry = 250ms;
constexpr ByteView kZeros{"\0\0\0\0", 4};  // UTF-16 has up to three in a row
constexpr size_t kZerosProbed = 256 * 1024;

bool waits_for_zeros(const AgentOptions& options, const Generation& g) {
  return is_tailed(options, g) && !g.final_size && !g.in_archive();
}

/// Returns the first position in [first, last) that has no zero, or else `last`.
uint64_t text_from(port::File& file, uint64_t first, uint64_t last) {
  for (; first < last; first += kWindowMax) {
    const std::string bytes = port::read_range(file, first, std::min<uint64_t>(last - first, kWindowMax)).value_or("");
    if (const size_t text = bytes.find_first_not_of('\0'); text != std::string::npos) return first + text;
  }
  return last;
}

}  // namespace

/// The rest of the file must fit its fingerprints. A truncated log whose new lines begin with the same banner fits too,
/// and is only read later. If too little is left to compare, only an earlier time shows that the size is stale.
bool may_be_stale(const AgentOptions& options, port::Loop& loop, SourceReader& reader, Generation& g,
                  const port::FileStat& stat) {
  if (!is_tailed(options, g) || g.state != GenerationState::live || g.copy || g.prefix.length() == 0) return false;
  const auto file = reader.file(g);
  const auto now = file ? (*file)->stat() : std::unexpected(file.error());
  if (!now) return false;
  const port::FileStat& shorter = now->size < stat.size ? *now : stat;
  const Match match = g.prefix.match(port::read_range(**file, 0, kPrefixMax).value_or(""));
  if (match == Match::different || (match == Match::unknowable && shorter.modified_ns >= g.seen.modified_ns) ||
      !KnownContent::of(g).windows_fit(**file, now->size) ||
      !SourceReader::windows_match(g, **file, now->size).value_or(false))
    return false;
  if (!g.tail.shorter_since) g.tail.shorter_since = loop.now();
  const bool is_older =
      shorter.size < g.size && shorter.modified_ns <= g.seen.modified_ns && match != Match::unknowable;
  return loop.now() - *g.tail.shorter_since < (is_older ? kAttributeCache : kSharePatience);
}

/// One wait covers all zeros that the file has when it begins, so a log with many of them is not slowed down. Zeros
/// at the end never become final: some programs allocate their log in advance, and no line waits behind them.
bool zeros_are_final(const AgentOptions& options, port::Loop& loop, Generation& g, port::File& file, uint64_t position,
                     std::optional<Duration>& again) {
  AwaitedZeros& zeros = g.tail.zeros;
  if (!waits_for_zeros(options, g) || position < zeros.final_below) return true;
  if (position >= zeros.awaited_below) {
    zeros.awaited_below = std::max(g.size, position + 1);
    zeros.since = loop.now();
  }
  if (loop.now() - zeros.since < kSharePatience) again = kZerosRetry;
  zeros.block_reader = true;
  if (again) return false;
  // In a file that ends with zeros, only this run is final, and only if text follows it.
  const uint64_t last = std::max(zeros.awaited_below, g.size), end = last - std::min<uint64_t>(last, kZeros.size());
  if (text_from(file, end, last) == last) {
    const uint64_t probed = std::min(last, position + kZerosProbed), text = text_from(file, position, probed);
    if (text == probed) return false;
    zeros.final_below = std::max(text, position + 1);
  } else {
    zeros.final_below = zeros.awaited_below;
  }
  zeros.block_reader = false;
  return true;
}

size_t size_before_zeros(const AgentOptions& options, port::Loop& loop, Generation& g, port::File& file,
                         uint64_t position, ByteView bytes, std::optional<Duration>& again) {
  while (waits_for_zeros(options, g)) {
    const size_t at = bytes.find(kZeros, std::max(g.tail.zeros.final_below, position) - position);
    if (at == ByteView::npos) break;
    if (!zeros_are_final(options, loop, g, file, position + at, again)) return at;
  }
  return bytes.size();
}

ByteView lasting_prefix(const AgentOptions& options, const Generation& g, ByteView first_bytes) {
  if (!waits_for_zeros(options, g) || first_bytes.size() <= g.tail.zeros.final_below) return first_bytes;
  first_bytes = first_bytes.substr(0, first_bytes.find(kZeros, g.tail.zeros.final_below));
  return first_bytes.substr(0, std::max<uint64_t>(first_bytes.find_last_not_of('\0') + 1, g.tail.zeros.final_below));
}

}  // namespace ph::agent
