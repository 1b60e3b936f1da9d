#include "host/system/import_record.h"

#include <unistd.h>

#include <algorithm>

#include "base/join.h"
#include "base/printable.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"

namespace ph::host {
namespace {

constexpr size_t kImportRecordMax = 8UL << 20;

std::string entry_head(const std::string& source, std::string_view name) {
  return source + "\t" + printable(name) + "\t";
}

}  // namespace

ImportRecord ImportRecord::read(const std::string& root) {
  ImportRecord out;
  out.lines_ = key_lines(read_file(root + std::string(kImportRecord), kImportRecordMax).value_or(""));
  return out;
}

Result<> ImportRecord::save(const std::string& root) {
  std::ranges::stable_partition(lines_, [](const std::string& line) { return line.starts_with(kSticks); });
  if (lines_.size() > kEntriesMax) lines_.erase(lines_.begin(), lines_.end() - kEntriesMax);
  const std::string path = root + std::string(kImportRecord), text = join_texts(lines_, "\n") + "\n";
  if (read_file(path, kImportRecordMax) == text) return {};           // this runs at each start
  return replace_file(path, text, {0600, ::geteuid(), ::getegid()});  // a digest can reveal a weak password
}

std::vector<std::string> ImportRecord::digests(const std::string& source, std::string_view name) const {
  const std::string head = entry_head(source, name);
  std::vector<std::string> out;
  for (const std::string& line : lines_)
    if (line.starts_with(head)) out.push_back(line.substr(head.size()));
  return out;
}

bool ImportRecord::has(const std::string& source, std::string_view name, const std::string& digest) const {
  return std::ranges::count(lines_, entry_head(source, name) + digest) > 0;
}

std::vector<std::string> ImportRecord::set(const std::string& source, std::string_view name,
                                           const std::vector<std::string>& now) {
  const std::string head = entry_head(source, name);
  std::vector<std::string> gone;
  if (source != kSticks) gone = digests(source, name);
  for (const std::string& digest : now) {
    std::erase(gone, digest);
    if (!has(source, name, digest)) lines_.push_back(head + digest);
  }
  for (const std::string& digest : gone) std::erase(lines_, head + digest);
  return gone;
}

}  // namespace ph::host
