#include "host/archive/backup.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>

#include "base/base64.h"
#include "codec/json/read.h"
#include "core/settings/parse.h"
#include "core/settings/paths.h"
#include "host/archive/archive.h"
#include "host/helper/durable_file.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "io/tls/pki.h"
#include "port/files.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;
namespace json = boost::json;

constexpr ErrorCode kBadConfiguration{"config.invalid"};

/// Returns whether a restore may write to the path below the directory of the configuration.
bool is_inner_path(std::string_view path) {
  return !path.empty() && path.front() != '/' && path.find('\0') == path.npos &&
         settings::plain_path("/" + std::string(path)) == "/" + std::string(path);
}

}  // namespace

Result<NodeFiles> read_node_files(const std::string& path, bool private_keys) {
  NodeFiles out;
  PH_ASSIGN(const std::string text, io::read_config_text(path));
  out.configuration = io::with_stored_keys(text);
  const settings::Outcome outcome = settings::parse(out.configuration, io::host_name());
  if (!outcome.settings) return fail(kBadConfiguration, path + ": `posthouse config check` lists the errors");
  size_t size = out.configuration.size();
  for (const ConfigFile& file : config_files(out.configuration, config_directory(path))) {
    if (!private_keys && file.is_identity()) continue;
    if (file.name.empty()) {
      out.left_out.push_back(file.path);
      continue;
    }
    if (std::ranges::find(out.files, file.name, &BackupFile::path) != out.files.end()) continue;
    PH_ASSIGN(std::string bytes, read_file(file.path, kNodeFilesMax));
    size += bytes.size();
    out.files.push_back({file.name, rights_of(file.path).mode, std::move(bytes)});
  }
  const MachinePlaces places{"", outcome.settings->node.data_dir, io::is_appliance()};
  for (const MachineFile& file : machine_files(places)) {
    if (!private_keys && file.is_identity()) continue;
    PH_ASSIGN(std::string bytes, read_machine_file(places, file));
    out.machine.push_back({file.name, rights_of(file.path).mode, std::move(bytes)});
  }
  if (size > kNodeFilesMax) return fail(port::file_errors::failed, "the configuration and its files have over 8 MiB");
  return out;
}

json::object to_json(const NodeFiles& from) {
  json::array files;
  for (const BackupFile& f : from.files)
    files.push_back(json::object{{"path", f.path}, {"mode", f.mode}, {"bytes", security::base64_encode(f.bytes)}});
  json::object machine;
  for (const BackupFile& f : from.machine) machine[f.path] = security::base64_encode(f.bytes);
  return {{"configuration", security::base64_encode(from.configuration)},
          {"files", std::move(files)},
          {"machine", std::move(machine)},
          {"left_out", json::value_from(from.left_out)}};
}

Result<NodeFiles> node_files_of(const json::object& document) {
  const auto damaged = [] { return fail(archive_errors::damaged, "the files of the configuration cannot be read"); };
  const auto bytes_of = [](const json::object& from, std::string_view key) {
    return security::base64_decode(text_field(from, key));
  };
  NodeFiles out;
  auto configuration = bytes_of(document, "configuration");
  const json::value* files = document.if_contains("files");
  if (!configuration || !files || !files->is_array()) return damaged();
  out.configuration = std::move(*configuration);
  for (const json::value& row : files->get_array()) {
    if (!row.is_object()) return damaged();
    const json::object& file = row.get_object();
    auto bytes = bytes_of(file, "bytes");
    std::string path = text_field(file, "path");
    if (!bytes || !is_inner_path(path)) return damaged();
    out.files.push_back({std::move(path), static_cast<uint32_t>(number_field(file, "mode") & 0777), std::move(*bytes)});
  }
  if (const json::value* machine = document.if_contains("machine"); machine && machine->is_object())
    for (const auto& file : machine->get_object()) {
      auto bytes = bytes_of(machine->get_object(), file.key());
      if (!bytes) return damaged();
      out.machine.push_back({.path = std::string(file.key()), .bytes = std::move(*bytes)});
    }
  if (const json::value* left_out = document.if_contains("left_out"); left_out && left_out->is_array())
    for (const json::value& path : left_out->get_array())
      if (path.is_string()) out.left_out.emplace_back(path.get_string());
  return out;
}

bool is_host_key(const BackupFile& saved) {
  const auto file = machine_file({.root = "", .data_dir = "", .appliance = true}, saved.path);
  return file && file->part == MachineFile::Part::host_key;
}

Result<std::vector<std::string>> restore_machine_files(const NodeFiles& files, const std::string& data_dir) {
  const MachinePlaces places{"", data_dir, io::is_appliance()};
  std::vector<std::string> skipped;
  for (const BackupFile& saved : files.machine) {
    if (const auto file = machine_file(places, saved.path))
      PH_TRY(write_machine_file(places, *file, saved.bytes));
    else
      skipped.push_back(saved.path);
  }
  return skipped;
}

Result<bool> make_temporary_certificate(const settings::Settings& settings, const std::string& directory,
                                        FileSet& files) {
  if (!settings.tls || files.contains(inner_path(settings.tls->key, directory)) ||
      ::access(settings.tls->key.c_str(), F_OK) == 0)
    return false;
  if (inner_path(settings.tls->key, directory).empty() || inner_path(settings.tls->cert, directory).empty())
    return false;
  std::string authority = "/tmp/posthouse-XXXXXX";
  if (!::mkdtemp(authority.data())) return fail_errno(port::file_errors::failed, authority, errno);
  const auto make = [&]() -> Result<> {
    PH_TRY(io::pki_init(authority));
    PH_ASSIGN(const io::PkiIssued issued, io::pki_issue(authority, {settings.node.name, {}, {}}));
    for (const auto& [from, to] :
         {std::pair(issued.key_file, settings.tls->key), std::pair(issued.certificate_file, settings.tls->cert)}) {
      PH_ASSIGN(files[inner_path(to, directory)], read_file(from, kNodeFilesMax));
    }
    return {};
  };
  const Result<> made = make();
  std::error_code ignored;
  fs::remove_all(authority, ignored);
  if (!made) return std::unexpected(made.error());
  return true;
}

}  // namespace ph::host
