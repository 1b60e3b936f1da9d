#include "io/config_file.h"

#include <unistd.h>

#include <algorithm>

#include "core/settings/document.h"
#include "io/config_files.h"
#include "io/config_places.h"
#include "io/text_file.h"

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

Result<settings::Outcome> load_config(const std::string& path) {
  PH_ASSIGN(const std::string text, read_config_text(path));
  return settings::parse(text, host_name());
}

bool is_appliance() {
  return access("/usr/lib/posthouse/appliance", F_OK) == 0;
}

Result<settings::Outcome> checked_config(const std::string& path) {
  PH_ASSIGN(const std::string text, read_text(path, settings::kDocumentMax));
  settings::Outcome outcome = settings::parse(text, host_name());
  check_files(outcome);
  check_places(outcome);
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
