#include "host/link_chain.h"

#include <algorithm>
#include <deque>
#include <filesystem>
#include <optional>
#include <utility>

namespace ph::host {
namespace {

using LinkTargets = std::map<std::string, std::string>;

constexpr int kLinksMax = 40;  // as in the kernel

/// Returns the links that the kernel follows for the path; nullopt if it leads to no file.
std::optional<LinkTargets> links_to(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code failed;
  const fs::path whole = fs::absolute(path, failed);
  std::deque<fs::path> rest(whole.begin(), whole.end());
  LinkTargets out;
  fs::path at;
  for (int links = 0; !failed && !rest.empty();) {
    const fs::path next = (at / rest.front()).lexically_normal();  // `at` contains no link
    rest.pop_front();
    if (!fs::is_symlink(next, failed)) {
      at = next;
      continue;
    }
    if (++links > kLinksMax) return std::nullopt;
    const fs::path target = fs::read_symlink(next, failed);
    out.emplace(next.string(), target.string());
    rest.insert(rest.begin(), target.begin(), target.end());
  }
  return failed ? std::nullopt : std::optional(std::move(out));
}

}  // namespace

LinkChain::LinkChain(std::string path) : path_(std::move(path)), targets_(links_to(path_).value_or(LinkTargets())) {}

bool LinkChain::replaced() {
  auto now = links_to(path_);
  if (!now) return false;
  const LinkTargets before = std::exchange(targets_, std::move(*now));
  return std::ranges::any_of(targets_, [&before](const auto& link) {
    const auto old = before.find(link.first);
    return old != before.end() && old->second != link.second;
  });
}

}  // namespace ph::host
