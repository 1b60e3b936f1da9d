#include "cli/config_files.h"

#include <algorithm>
#include <vector>

#include "base/join.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "host/inventory/inventory.h"
#include "host/revisions/refusal.h"
#include "host/revisions/running_node.h"
#include "io/config_file.h"
#include "io/text_file.h"
#include "service/admin/text_table.h"

namespace ph::cli {

Result<host::Bundle> requested_bundle(host::HelperRequest& request, const std::string& present,
                                      const std::string& directory) {
  auto input = request.body.read_all();
  if (!input && input.error().code == host::body_errors::too_long)
    input.error().detail = "a configuration with its files has at most 8 MiB";
  PH_ASSIGN(std::string body, std::move(input));
  if (request.action != "config-put" && request.action != "config-remove")
    return host::read_bundle(std::move(body), present, directory);
  std::string name = request.text("name");
  const bool absolute = name.starts_with(directory + "/");
  if (absolute) name.erase(0, directory.size() + 1);
  if (request.action == "config-remove") {
    if (!host::stored_files(directory).contains(name))
      return fail(host::kBadSettingsFile, "`posthouse config files` lists no " + printable(name));
    for (const host::ConfigFile& file : host::config_files(present, directory))
      if (file.name == name) return fail(host::kBadSettingsFile, name + " is in use by " + file.key);
    return host::Bundle{.files = {{name, std::nullopt}}};
  }
  // A pipe whose first command has failed must not empty a file.
  if (body.empty()) return fail(host::kBadSettingsFile, "the content of " + printable(name) + " is empty");
  const std::vector<host::ConfigFile> named = host::possible_files(present, directory);
  if (const host::ConfigFile* file = host::find_config_file(named, name); file && !absolute) name = file->name;
  return host::Bundle{.files = {{name, std::move(body)}}};
}

host::HelperAnswer list_config_files(const std::string& path) {
  const auto text = io::read_config_text(path);
  if (!text) return {kFailed, text.error().to_string(), {}};
  const std::string directory = host::config_directory(path);
  const std::vector<host::ConfigFile> named = host::config_files(*text, directory);
  admin::TextTable table({"name", "used by", "bytes"});
  boost::json::array rows;
  for (const auto& [name, bytes] : host::stored_files(directory)) {
    std::vector<std::string> keys;
    for (const host::ConfigFile& file : named)
      if (file.name == name) keys.push_back(file.key);
    table.add({name, keys.empty() ? "-" : join_texts(keys), std::to_string(bytes)});
    rows.push_back(
        boost::json::object{{"name", name}, {"used_by", boost::json::value_from(keys)}, {"size_bytes", bytes}});
  }
  std::string out = table.empty() ? "no files\n" : "";
  if (!table.empty()) table.print(out, 2);
  return {kDone, std::move(out), {{"schema", 1}, {"data", std::move(rows)}}};
}

host::HelperAnswer show_authority(const std::string& path) {
  constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----", kEnd = "-----END CERTIFICATE-----";
  const auto text = io::read_config_text(path);
  if (!text) return host::refusal(kFailed, text.error().to_string());
  const auto settings = host::settings_in(*text);
  if (!settings) return host::refusal(kInvalid, path + ": `posthouse config check` lists the errors");
  const auto listener = std::ranges::find(settings->listeners, true, &settings::Listener::tls);
  if (listener == settings->listeners.end()) return host::refusal(kFailed, "no [[listener]] has `tls = true`");
  const bool own = !listener->cert.empty();
  const std::string& file = own ? listener->cert : settings->tls->ca;
  const auto pem = io::read_text(file);
  if (!pem) return host::refusal(kFailed, pem.error().to_string());
  // Only the certificates: a file may also have a private key.
  std::string out;
  for (size_t at = 0, end = 0;
       (at = pem->find(kBegin, end)) != pem->npos && (end = pem->find(kEnd, at)) != pem->npos;) {
    if (own) out.clear();
    out += pem->substr(at, end + kEnd.size() - at) + "\n";
  }
  if (out.empty()) return host::refusal(kFailed, file + " has no certificate in PEM");
  return {kDone, out, {{"schema", 1}, {"certificate", out}}};
}

}  // namespace ph::cli
