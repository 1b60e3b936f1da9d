#include "service/agent/fresh_order.h"

#include <algorithm>
#include <map>
#include <string>
#include <tuple>
#include <utility>

namespace ph::agent {
namespace {

constexpr int64_t kClockStepMinNs = 2'000'000'000;  // the coarsest times of a file system

/// The new files of one directory, on both sides of the present time.
struct BirthSpan {
  int64_t oldest = INT64_MAX;
  int64_t first_future = INT64_MAX;
  bool set_back = false;
};

/// Returns true if the files from the future were begun before the others, because the clock was set back between.
///
/// The files of a server whose clock is ahead come from the future too, but they are not younger than the last change
/// of their directory. And after a small step in a long stop, files from before the step lie on both sides of the
/// present. Their times cannot be told from those after the step, so they keep their order.
bool was_set_back(const SourceTree& tree, const std::string& directory, const BirthSpan& span) {
  if (span.first_future == INT64_MAX || span.oldest == span.first_future) return false;
  const auto opened = tree.directory(directory);
  const auto stat = opened ? (*opened)->stat() : std::unexpected(opened.error());
  if (!stat || span.first_future < stat->modified_ns) return false;
  return span.first_future - stat->modified_ns > std::max(stat->modified_ns - span.oldest, kClockStepMinNs);
}

}  // namespace

void sort_fresh(port::Loop& loop, const SourceTree& tree, std::vector<FreshFile>& fresh) {
  const int64_t future = to_unix_ms(loop.wall_now()) * 1'000'000 + kClockStepMinNs;
  std::map<std::string, BirthSpan> spans;
  for (const FreshFile& f : fresh) {
    BirthSpan& span = spans[f.directory];
    span.oldest = std::min(span.oldest, begun_ns(f.stat));
    if (begun_ns(f.stat) > future) span.first_future = std::min(span.first_future, begun_ns(f.stat));
  }
  for (auto& [directory, span] : spans) span.set_back = was_set_back(tree, directory, span);
  std::map<std::pair<std::string, std::string>, FreshFile::Birth> born;  // of each original
  for (FreshFile& f : fresh) {
    f.birth = {begun_ns(f.stat) <= future || !spans[f.directory].set_back, begun_ns(f.stat)};
    FreshFile::Birth& oldest = born.try_emplace({f.directory, f.source.original}, f.birth).first->second;
    oldest = std::min(oldest, f.birth);
  }
  for (FreshFile& f : fresh) f.group_birth = born[{f.directory, f.source.original}];
  std::ranges::sort(fresh, [](const FreshFile& a, const FreshFile& b) {
    return std::tie(a.group_birth, a.directory, a.source.original, b.source.rotation, a.birth, a.name) <
           std::tie(b.group_birth, b.directory, b.source.original, a.source.rotation, b.birth, b.name);
  });
}

}  // namespace ph::agent
