#include "io/share_table.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <string_view>
#include <utility>

namespace ph::io {
namespace {

constexpr auto kMountsReadEvery = std::chrono::seconds(1);
constexpr int kLinksFollowedMax = 40;

bool is_share_type(std::string_view type) {
  constexpr std::array<std::string_view, 10> kTypes{"nfs", "nfs4",   "cifs",     "smb3", "ceph",
                                                    "9p",  "lustre", "virtiofs", "afs",  "fuse"};
  return std::ranges::count(kTypes, type.substr(0, type.find('.'))) > 0;
}

/// The kernel writes a space in a mount point as \040.
std::string without_octal_escapes(std::string_view text) {
  std::string out;
  for (size_t at = 0; at < text.size(); ++at) {
    const bool escaped = text[at] == '\\' && at + 3 < text.size();
    out += escaped ? static_cast<char>((text[at + 1] - '0') * 64 + (text[at + 2] - '0') * 8 + text[at + 3] - '0')
                   : text[at];
    if (escaped) at += 3;
  }
  return out;
}

/// Returns true if a path is that of the directory, or lies below it.
bool is_within(std::string_view path, std::string_view directory) {
  return path.starts_with(directory) && (path.size() == directory.size() || path[directory.size()] == '/');
}

}  // namespace

ShareTable::ShareTable(const std::string& data_directory) {
  if (const auto share = resolve(data_directory).share) ignored_ = share->mount_point();
  shares_.reset();
}

std::vector<std::shared_ptr<ShareCalls>> ShareTable::used() {
  const std::lock_guard lock(mutex_);
  std::vector<std::shared_ptr<ShareCalls>> out;
  for (const auto& weak : used_)
    if (auto share = weak.lock()) out.push_back(std::move(share));
  return out;
}

/// If the root is a share, as in some containers, the node cannot run without it anyway.
std::shared_ptr<const ShareTable::Shares> ShareTable::shares() {
  const std::lock_guard lock(mutex_);
  const auto now = std::chrono::steady_clock::now();
  if (shares_ && now - read_at_ < kMountsReadEvery) return shares_;
  auto found = std::make_shared<Shares>();
  std::ifstream mounts("/proc/self/mounts");
  for (std::string source, point, type, rest; mounts >> source >> point >> type && std::getline(mounts, rest);) {
    point = without_octal_escapes(point);
    if (!is_share_type(type) || point == "/" || point == ignored_) continue;
    const bool known = shares_ && shares_->contains(point);
    (*found)[point] = known ? shares_->at(point) : std::make_shared<ShareCalls>(point, loop_thread_);
    if (!known) used_.push_back(found->at(point));
  }
  std::erase_if(used_, [](const auto& share) { return share.expired(); });
  read_at_ = now;
  return shares_ = std::move(found);
}

ShareTable::Place ShareTable::find(std::string path) {
  Place out{std::move(path), nullptr};
  const auto all = shares();
  for (const auto& [point, share] : *all) {  // an inner mount point comes later
    if (is_within(out.path, point)) out.share = share;
    if (point != out.path && is_within(point, out.path)) out.below.push_back(point);
  }
  return out;
}

ShareTable::Place ShareTable::resolve(const std::string& path) {
  namespace fs = std::filesystem;
  if (shares()->empty()) return {path, nullptr};
  fs::path done = "/", rest = fs::path(path).relative_path();
  for (int links = 0; !rest.empty() && links < kLinksFollowedMax && !find(done).share;) {
    const fs::path name = *rest.begin();
    fs::path behind;
    for (auto part = std::next(rest.begin()); part != rest.end(); ++part) behind /= *part;
    const fs::path next = name == ".." ? done.parent_path() : name == "." || name.empty() ? done : done / name;
    std::error_code no_link;
    const fs::path target = find(next).share ? fs::path() : fs::read_symlink(next, no_link);
    links += !target.empty();
    done = target.empty() ? next : target.is_absolute() ? "/" : done;
    rest = target.empty() ? behind : behind.empty() ? target.relative_path() : target.relative_path() / behind;
  }
  return find(rest.empty() ? done : done / rest);
}

}  // namespace ph::io
