#include "host/fleet/removed_credentials.h"

#include <algorithm>
#include <filesystem>

#include "core/settings/credentials.h"
#include "core/settings/device_credentials.h"
#include "core/settings/tree.h"
#include "host/fleet/plan_files.h"
#include "host/update/update_file.h"
#include "io/text_file.h"
#include "io/tls/fleet_keys.h"
#include "io/tls/revocation_order.h"

namespace ph::host {
namespace {

constexpr size_t kRemovedMax = 10'000;

std::string path_beside(const PlannedConfig& config, const std::string& path) {
  return std::filesystem::path(config.file).parent_path() / path;
}

settings::ReadNamedFile reader_for(const PlannedConfig& config) {
  return [&config](const std::string& path) { return io::read_text(path_beside(config, path)).value_or(""); };
}

}  // namespace

Removals removals_between(const PlannedConfig& config, const std::string& before, const std::string& after) {
  const auto old = settings::device_credentials(settings::read_tree(before), reader_for(config));
  Removals out{
      settings::ended_credentials(old, settings::device_credentials(settings::read_tree(after), reader_for(config)))};
  for (const std::string& label : out.credentials) out.users.insert(old.at(label).username);
  out.users.erase("");
  return out;
}

void remember_removed(std::vector<std::string>& all, const std::vector<std::string>& more) {
  const std::set<std::string> fresh(more.begin(), more.end());
  std::erase_if(all, [&fresh](const std::string& label) { return fresh.contains(label); });
  all.insert(all.end(), more.begin(), more.end());
  if (all.size() > kRemovedMax) all.erase(all.begin(), all.end() - kRemovedMax);
}

Result<std::string> without_removed(const PlannedConfig& config, const std::string& text, const std::string& later,
                                    const std::vector<std::string>& credentials) {
  const auto revokes_more = [&config](const std::string& list, const std::string& later_list) {
    return list.empty() ||
           !io::forgotten_revocations(path_beside(config, list), path_beside(config, later_list), {}).serials.empty();
  };
  std::string revoking = settings::keep_revocations(text, later, revokes_more).text;
  if (credentials.empty()) return revoking;
  PH_ASSIGN(const std::string random, io::new_private_key());
  const auto write = [&config](const std::string&, const std::string& lines) -> Result<std::string> {
    const fleet::PlanFile file{.name = "remaining", .digest = update::sha256(lines)};
    PH_TRY(write_plan_file(config, file, lines));
    return path_of_plan_file(config, file);
  };
  const settings::CredentialChange change{
      .labels = {credentials.begin(), credentials.end()},
      .present = settings::device_credentials(settings::read_tree(later), reader_for(config)),
      .unknown_secret = update::sha256(random),
      .read = reader_for(config),
      .write = write};
  settings::Value root = settings::read_tree(revoking);
  PH_ASSIGN(const bool changed, settings::change_credentials(root, change));
  return changed ? settings::write_tree(std::move(root)) : revoking;
}

}  // namespace ph::host
