#include "host/fleet/download_sizes.h"

#include <filesystem>
#include <map>

#include "host/update/reuse.h"
#include "host/update/source.h"
#include "host/update/version.h"

namespace ph::host {
namespace {

constexpr size_t kBasesMax = 8;  // the newest ones; each takes a second

/// Returns the paths of the versions that may install `update`, the newest one first.
std::vector<std::string> bases_beside(const std::filesystem::path& path, const update::Manifest& update) {
  using update::compare_versions;
  const auto newer = [](const std::string& a, const std::string& b) { return compare_versions(a, b) > 0; };
  std::map<std::string, std::string, decltype(newer)> found;
  std::error_code error;
  for (std::filesystem::directory_iterator at(path.has_parent_path() ? path.parent_path() : ".", error), end;
       !error && at != end; at.increment(error)) {
    if (std::error_code ignored; at->path().extension() != ".update" || !at->is_regular_file(ignored)) continue;
    const auto base = update::LocalUpdate::open(at->path());
    if (!base) continue;  // its gateways are listed with the whole update
    const update::Manifest& older = base->header.manifest;
    if (older.has_index() && older.architecture == update.architecture && newer(update.version, older.version) &&
        !newer(update.readable_from, older.version))
      found.emplace(older.version, at->path());
  }
  std::vector<std::string> paths;
  for (auto each = found.begin(); each != found.end() && paths.size() < kBasesMax; ++each)
    paths.push_back(each->second);
  return paths;
}

}  // namespace

Result<std::vector<fleet::Download>> download_sizes(const std::string& path) {
  PH_ASSIGN(const auto source, update::UpdateSource::open(path));
  PH_ASSIGN(const auto header, update::read_header([&](std::span<char> into) { return source->read(into); }));
  const std::string digest = update::sha256(header.bytes);
  std::vector<fleet::Download> out{{digest, "", header.bytes.size() + header.manifest.payload_bytes()}};
  for (const std::string& older : bases_beside(path, header.manifest)) {
    PH_ASSIGN(const auto base, update::LocalUpdate::open(older));
    const auto ranges = update::missing_ranges(header, update::find_copies(header.manifest, base.content));
    out.push_back({digest, base.header.manifest.version, header.bytes.size() + update::bytes_in(ranges)});
  }
  return out;
}

}  // namespace ph::host
