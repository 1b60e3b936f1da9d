#include "io/cluster_keys_file.h"

#include <filesystem>

#include "io/config_file.h"
#include "io/text_file.h"

namespace ph::io {

std::string cluster_keys_path(const settings::Settings& settings) {
  return settings.node.data_dir + "/cluster-keys";
}

Result<config::Position> read_position(const std::string& file) {
  const auto own = settings::parse(file, host_name()).settings;
  std::error_code missing;
  if (!own || !std::filesystem::is_regular_file(cluster_keys_path(*own), missing)) return config::Position{};
  PH_ASSIGN(const std::string bytes, read_bytes(cluster_keys_path(*own)));
  PH_ASSIGN(config::Position position, config::decode<config::Position>(bytes));
  if (const auto merged = settings::parse(position.overlay.over(file), host_name()); !merged.settings)
    return fail(config::errors::invalid, merged.to_string("revision " + std::to_string(position.used)));
  return position;
}

std::string with_stored_keys(const std::string& file) {
  const auto position = read_position(file);
  return position ? position->overlay.over(file) : file;
}

}  // namespace ph::io
