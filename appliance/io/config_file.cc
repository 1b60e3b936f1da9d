#include "io/config_file.h"

#include <unistd.h>

#include <algorithm>

#include "core/settings/document.h"
#include "core/settings/fleet_template.h"
#include "io/appliance_paths.h"
#include "io/config_files.h"
#include "io/config_places.h"
#include "io/container_paths.h"
#include "io/encryption.h"
#include "io/text_file.h"
#include "io/unsafe_files.h"

namespace ph::io {

Result<std::string> read_config_text(const std::string& path) {
  return read_installed_text(path, settings::kDocumentMax);
}

std::string host_name() {
  char name[256] = {};
  if (gethostname(name, sizeof name - 1) != 0) return "localhost";
  std::string out(name);
  out.resize(std::min(out.find('.'), out.size()));
  return out.empty() ? "localhost" : out;
}

void check_encryption(settings::Outcome& outcome) {
  const auto& used = outcome.settings;
  if (!used || !used->system || used->system->encrypt == settings::DiskEncryption::none) return;
  // The data directory does not exist before the first start, but on the appliance it lies on the partition of /var.
  if (is_encrypted(is_appliance() ? "/var" : used->node.data_dir)) return;
  const auto exists = [](const char* path) { return ::access(path, F_OK) == 0; };
  // With all of these, `posthouse reset all` encrypts the data, and the alarm data_not_encrypted says so.
  const char* const obstacle = !is_appliance()                      ? "this machine does not run the appliance image"
                               : !exists("/sys/class/tpmrm/tpmrm0") ? "this machine has no TPM 2.0"
                               : !exists("/run/systemd/tpm2-pcr-public-key.pem")
                                   ? "the image was built without --secure-boot"
                                   : nullptr;
  if (!obstacle) return;
  outcome.diagnostics.push_back(
      {.place = outcome.system.value_or(settings::Place{}),
       .message = std::string("`system.encrypt` leaves the data unencrypted, because ") + obstacle,
       .hint = "remove the key, or use an appliance with a TPM 2.0 and a signed image",
       .unsafe = true});
}

settings::Outcome parse_config(const std::string& text) {
  settings::Outcome out = settings::parse(text, host_name());
  check_encryption(out);
  check_container_paths(out);
  return out;
}

settings::Outcome parse_config_with_files(const std::string& text) {
  settings::Outcome out = parse_config(text);
  check_file_safety(out);
  return out;
}

Result<settings::Outcome> load_config(const std::string& path) {
  PH_ASSIGN(const std::string text, read_config_text(path));
  return settings::parse(text, host_name());
}

bool is_appliance() {
  return access("/usr/lib/posthouse/appliance", F_OK) == 0;
}

Result<settings::Outcome> checked_config(const std::string& path, Result<std::string> (*complete)(std::string)) {
  PH_ASSIGN(std::string text, read_text(path, settings::kDocumentMax));
  if (complete) {
    PH_ASSIGN(text, complete(std::move(text)));
  }
  settings::Outcome outcome = settings::parse(text, host_name());
  if (!outcome.settings && settings::has_template_marks(text)) return settings::check_template(text);
  for (settings::Diagnostic& d : impossible_directories(text)) {
    std::erase_if(outcome.places, [&](const settings::NamedPlace& named) { return named.place == d.place; });
    outcome.diagnostics.push_back(std::move(d));
  }
  check_files(outcome);
  check_places(outcome);
  check_container_paths(outcome);
  const bool consumers = outcome.settings && outcome.settings->system && !outcome.settings->system->consumers.empty();
  if (outcome.system && !is_appliance())
    outcome.diagnostics.push_back(
        {settings::Severity::warning, *outcome.system,
         "[system] has no effect: this machine does not run the appliance image",
         consumers ? "only system.consumer applies: the local user `consumer` may read its categories"
                   : "configure the machine with the tools of its distribution"});
  return outcome;
}

}  // namespace ph::io
