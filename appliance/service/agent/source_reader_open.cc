// SourceReader: the open descriptors.
#include <algorithm>
#include <utility>

#include "service/agent/disposal.h"
#include "service/agent/file_checks.h"
#include "service/agent/source_options.h"
#include "service/agent/source_reader.h"
#include "service/agent/tail_copier.h"

namespace ph::agent {
namespace {

constexpr size_t kPinnedMax = 256;  // deleted files kept alive to be read to their end; more: given up, counted

}  // namespace

Result<port::File*> SourceReader::file(Generation& g) {
  if (!g.open.file) g.open.tailed = is_tailed(parts_.options, g);
  std::list<Generation*>& list = g.open.tailed ? tailed_ : open_;
  if (g.open.file) {
    if (!g.open.pinned) list.splice(list.begin(), list, g.open.place);
    return g.open.file.get();
  }
  PH_ASSIGN(auto opened, parts_.tree.open_file(g.directory, g.name));
  PH_ASSIGN(port::FileStat stat, opened->stat());
  if (stat.device != g.identity.device || stat.inode != g.identity.inode)
    return fail(errors::other_file, source_path(parts_.options, g));
  g.open.file = std::move(opened);
  list.push_front(&g);
  g.open.place = list.begin();
  if (list.size() > open_max(g.open.tailed)) {
    parts_.copier.hurry(*list.back());
    close(*list.back());
  }
  return g.open.file.get();
}

size_t SourceReader::open_max(bool tailed) const {
  const size_t shared = tailed ? parts_.options.tail.descriptors_max : 0;
  return std::max({parts_.options.descriptors_max, shared - std::min(shared, pinned_ + closing_), size_t{1}});
}

void SourceReader::keep_open(Generation& g) {
  while (!g.open.file && tailed_.size() >= open_max(true)) {
    Generation& oldest = *tailed_.back();
    refresh(parts_.tree, parts_.table, *this, parts_.retirement, oldest);
    if (oldest.open.pinned) continue;
    parts_.copier.copy_now(oldest);
    close(oldest);
  }
  (void)file(g);  // a read reports the error
}

void SourceReader::close(Generation& g) {
  if (!g.open.file) return;
  if (g.open.pinned && is_tailed(parts_.options, g) && !g.in_archive() &&
      closing_ < parts_.options.tail.descriptors_max) {
    ++closing_;
    parts_.disposal.add([file = std::move(g.open.file)]() mutable { file.reset(); }, [this] { --closing_; });
  }
  if (g.open.pinned)
    --pinned_;
  else
    (g.open.tailed ? tailed_ : open_).erase(g.open.place);
  g.open.pinned = false;
  g.open.file.reset();
}

void SourceReader::pin(Generation& g) {
  PH_ASSERT(g.open.file != nullptr, "only an open file can be pinned");
  if (g.open.pinned) return;
  (g.open.tailed ? tailed_ : open_).erase(g.open.place);
  g.open.pinned = true;
  ++pinned_;
}

size_t SourceReader::pinned_max(const Generation& g) const {
  return std::max(kPinnedMax, is_tailed(parts_.options, g) ? parts_.options.tail.descriptors_max : 0);
}

void SourceReader::adopt(Generation& g, std::shared_ptr<port::File> file) {
  close(g);
  g.open.file = std::move(file);
  g.open.pinned = true;
  ++pinned_;
}

}  // namespace ph::agent
