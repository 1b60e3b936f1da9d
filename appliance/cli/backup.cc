#include "cli/backup.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/mman.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <memory>

#include "base/base64.h"
#include "base/stored_records.h"
#include "cli/cli.h"
#include "cli/config.h"
#include "cli/helper.h"
#include "cli/node.h"
#include "codec/json/read.h"
#include "host/archive/access_list.h"
#include "host/archive/archive.h"
#include "host/archive/backup.h"
#include "host/archive/output_file.h"
#include "host/archive/records.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "service/admin/access_api.h"

namespace ph::cli {
namespace {

namespace json = boost::json;

constexpr uint64_t kBackupMax = 2ULL << 30;  // of a restored archive
constexpr std::string_view kMachineEntries = "machine/";

struct BackupOptions {
  std::string file = "-", config, confirm;
  bool private_keys = false, host_keys = false, no_confirm = false, consumers_only = false, json = false;
  std::string path() const { return config.empty() ? default_config() : config; }
};

/// Performs an action of cli/backup_actions.cc. A failure becomes an error.
Result<json::object> perform_backup(const BackupOptions& o, const std::string& action, json::object arguments,
                                    int body = -1) {
  host::HelperAnswer answer = perform_for(o.config, add_backup_actions, action, std::move(arguments), body);
  if (answer.exit != kDone) return fail(kBackupFailed, std::move(answer.text));
  return std::move(answer.document);
}

bool is_unconfirmed(const json::object& document) {
  return document.contains("unconfirmed") && document.at("unconfirmed") == true;
}

// --- backup

/// `from`: key in hexadecimal; empty: the first page.
Result<host::RecordsPage> next_page(const BackupOptions& o, const std::string& from) {
  PH_ASSIGN(const json::object document, perform_backup(o, "backup.page", {{"from", from}}));
  const auto page = security::base64_decode(text_field(document, "page"));
  return host::decode_records_page(page.value_or(std::string()));
}

Result<> write_backup(const BackupOptions& o, const settings::Settings& settings, const host::NodeFiles& files,
                      bool unconfirmed) {
  PH_ASSIGN(const auto output, host::OutputFile::open(o.file));
  host::ArchiveWriter archive("backup", [&output](std::string_view bytes) { return output->write(bytes); });
  PH_TRY(archive.add("posthouse.toml", files.configuration));
  json::array paths;
  for (const host::BackupFile& file : files.files) {
    paths.push_back(json::object{{"path", file.path}, {"mode", file.mode}});
    PH_TRY(archive.add("files/" + std::to_string(paths.size()), file.bytes));
  }
  for (const host::BackupFile& file : files.machine)
    PH_TRY(archive.add(std::string(kMachineEntries) + file.path, file.bytes));
  PH_ASSIGN(const json::object named, perform_backup(o, "backup.consumers", {}));
  if (const std::string bytes = security::base64_decode(text_field(named, "consumers")).value_or(""); !bytes.empty())
    PH_TRY(archive.add("consumers", bytes));
  std::string from;
  uint64_t number = 0;
  do {
    PH_ASSIGN(const host::RecordsPage page, next_page(o, from));
    if (!page.records.empty()) PH_TRY(archive.add("records/" + std::to_string(++number), page.records));
    from = to_hex(page.next);
  } while (!from.empty());
  PH_TRY(archive.finish({{"node", settings.node.name},
                         {"version", PH_VERSION},
                         {"made_at", admin::rfc3339(io::wall_now())},
                         {"private_keys", o.private_keys},
                         {"unconfirmed", unconfirmed},
                         {"files", std::move(paths)}}));
  return output->finish();
}

int backup(const BackupOptions& o) {
  if (o.file == "-" && ::isatty(STDOUT_FILENO) != 0)
    return report_error(kInvalid, {kBackupFailed, "name a file, or redirect standard output"});
  const auto settings = load_settings(o.path());
  if (!settings) return kInvalid;
  const auto document = perform_backup(o, "backup.files", {{"private_keys", o.private_keys}});
  if (!document) return report_error(kFailed, document.error());
  const auto files = host::node_files_of(*document);
  if (!files) return report_error(kFailed, files.error());
  if (const auto done = write_backup(o, *settings, *files, is_unconfirmed(*document)); !done)
    return report_error(kFailed, done.error());
  if (is_unconfirmed(*document))
    fmt::print(stderr, "warning: the saved configuration is not confirmed; if it is rolled back, make a new backup\n");
  for (const std::string& path : files->left_out)
    fmt::print(stderr, "note: {} is not included, because it is outside of {}\n", path,
               std::filesystem::path(o.path()).parent_path().string());
  if (settings->tls && !o.private_keys)
    fmt::print(
        stderr,
        "note: the node's private key is not included (--private-keys); a restored node needs a new certificate\n");
  return kDone;
}

// --- restore

/// Returns a descriptor that reads the bytes, for the body of an action.
Result<host::Descriptor> descriptor_of(const std::string& bytes) {
  host::Descriptor file(::memfd_create("posthouse", MFD_CLOEXEC));
  if (!file.open() || ::pwrite(file.get(), bytes.data(), bytes.size(), 0) != static_cast<ssize_t>(bytes.size()))
    return fail_errno(kBackupFailed, "memory", errno);
  return file;
}

struct ReadBackup {
  host::NodeFiles files;
  json::object manifest;
  uint64_t pages = 0;
  std::string consumers;
  host::AccessList access;
};

/// Adds the paths of the files, which the manifest has.
Result<> name_files(const json::object& manifest, std::vector<host::BackupFile>& files) {
  const json::value* paths = manifest.if_contains("files");
  const bool fits = paths && paths->is_array() && paths->get_array().size() == files.size();
  for (size_t i = 0; fits && i < files.size(); ++i) {
    const json::value& row = paths->get_array()[i];
    if (!row.is_object()) break;
    files[i].path = text_field(row.get_object(), "path");
    files[i].mode = static_cast<uint32_t>(number_field(row.get_object(), "mode"));
  }
  return fits ? Result<>() : fail(host::archive_errors::damaged, "the manifest does not fit the files");
}

/// Reads an archive. The running node keeps its records until they are used.
Result<ReadBackup> read_backup(const BackupOptions& o, int descriptor) {
  ReadBackup out;
  host::BodyReader body = host::BodyReader::of_file(descriptor, kBackupMax);
  size_t file_bytes = 0;
  const auto take = [&](const std::string& name, std::string bytes) -> Result<> {
    if (!name.starts_with("records/") && (file_bytes += bytes.size()) > 2 * host::kNodeFilesMax)
      return fail(host::archive_errors::damaged, "its files are larger than those of any backup");
    if (name == "consumers") out.consumers = bytes;
    if (name == "posthouse.toml") out.files.configuration = std::move(bytes);
    if (name.starts_with("files/")) out.files.files.push_back({{}, 0640, std::move(bytes)});
    if (name.starts_with(kMachineEntries))
      out.files.machine.push_back({name.substr(kMachineEntries.size()), 0640, std::move(bytes)});
    if (!name.starts_with("records/") || o.consumers_only) return {};
    PH_TRY(out.access.add_records(bytes));
    PH_ASSIGN(const host::Descriptor page, descriptor_of(bytes));
    PH_TRY(perform_backup(o, "restore.page", {{"number", ++out.pages}}, page.get()));
    return {};
  };
  PH_ASSIGN(out.manifest, host::read_archive("backup", body, take));
  PH_TRY(name_files(out.manifest, out.files.files));
  out.access.add_files(out.files, host::config_directory(o.path()));
  return out;
}

/// Restores SSH keys, network files and identity. Returns a note for the operator.
Result<std::string> restore_machine(const BackupOptions& o, host::NodeFiles files) {
  // Only on request, because the next `ssh` of a script refuses a machine whose host keys have changed.
  const bool host_keys = std::ranges::any_of(files.machine, host::is_host_key);
  if (!o.host_keys) std::erase_if(files.machine, host::is_host_key);
  const char* note = o.host_keys ? "\nThe backup has no SSH host keys; `backup --private-keys` includes them." : "";
  if (host_keys)
    note = o.host_keys ? "\nThis machine now has the SSH host keys of the backup."
                       : "\nThis machine keeps its SSH host keys; --host-keys restores those of the backup.";
  if (files.machine.empty() && !io::is_appliance()) return note;
  PH_ASSIGN(const host::Descriptor body, descriptor_of(json::serialize(host::to_json({.machine = files.machine}))));
  PH_ASSIGN(const json::object done, perform_backup(o, "restore.machine", {}, body.get()));
  if (const std::string skipped = text_field(done, "skipped"); !skipped.empty())
    return "\nThis machine has no use for: " + skipped + text_field(done, "keys");
  return note + text_field(done, "keys");
}

Result<> restore_consumers(const BackupOptions& o, const std::string& bytes) {
  if (bytes.empty()) return o.consumers_only ? fail(kBackupFailed, "the backup has no named consumers") : Result<>();
  PH_ASSIGN(const host::Descriptor body, descriptor_of(bytes));
  PH_TRY(perform_backup(o, "restore.consumers", {}, body.get()));
  return {};
}

/// Returns what the node has now. A part that cannot be read counts as empty, because a restore may be its repair.
host::AccessList present_access(const BackupOptions& o) {
  host::AccessList out;
  if (const auto document = perform_backup(o, "backup.files", {}))
    if (const auto files = host::node_files_of(*document)) out.add_files(*files, host::config_directory(o.path()));
  for (auto page = next_page(o, {});
       page && out.add_records(page->records) && page->next.starts_with(stored::kLastingRows);)
    page = next_page(o, to_hex(page->next));
  return out;
}

void add_list(host::HelperAnswer& answer, const char* member, const char* title,
              const std::vector<std::string>& names) {
  answer.document[member] = json::value_from(names);
  if (!names.empty()) answer.text += fmt::format("\n{}:", title);
  for (const std::string& name : names) answer.text += "\n  " + name;
}

int restore(const BackupOptions& o) {
  const host::Descriptor file(o.file == "-" ? ::dup(STDIN_FILENO) : ::open(o.file.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.open()) return report_error(kInvalid, fail_errno(kBackupFailed, o.file, errno).error());
  const auto read = read_backup(o, file.get());
  if (!read) return report_error(read.error().code == kBackupFailed ? kFailed : kInvalid, read.error());
  // First, because the restored configuration starts the retention even before it is confirmed.
  if (const Result<> added = restore_consumers(o, read->consumers); !added) return report_error(kFailed, added.error());
  if (o.consumers_only) return print({kDone, "restored the named consumers", {}}, o.json);
  const host::AccessList present = present_access(o);
  const auto body = descriptor_of(json::serialize(host::to_json(read->files)));
  if (!body) return report_error(kFailed, body.error());
  host::HelperAnswer answer =
      perform_for(o.config, add_backup_actions, "restore.files", {{"confirm", o.confirm}}, body->get());
  if (answer.exit != kDone) return print(answer, o.json);
  // Only the configuration returns if nothing confirms it, so the records of the node are not replaced before that.
  const bool pending = text_field(answer.document, "state") == "pending";
  const Result<std::string> note = pending ? "" : restore_machine(o, read->files);
  if (!note) return report_error(kFailed, note.error());
  answer.text += *note;
  if (is_unconfirmed(read->manifest))
    answer.text += "\nwarning: this configuration was not confirmed when it was saved";
  if (const auto used = perform_backup(o, "restore.records", {{"records", read->pages > 0 && !pending}}); !used)
    return report_error(kFailed, used.error());
  answer.text = fmt::format("restored the backup of {} from {}\n{}", text_field(read->manifest, "node"),
                            text_field(read->manifest, "made_at"), answer.text);
  if ((read->pages > 0 || !read->files.machine.empty()) && pending)
    answer.text +=
        "\nUsers, rules, bans, retained messages and the machine's keys are not restored yet. After `posthouse config "
        "confirm`, run the "
        "same command again with --no-confirm.";
  add_list(answer, "credentials", "The backup brings back these credentials; remove those that must stay invalid",
           read->access.credentials_beyond(present));
  add_list(answer, "ended_restrictions", "The backup lacks these restrictions; add those again that you still need",
           read->pages > 0 ? present.restrictions_beyond(read->access) : std::vector<std::string>());
  if (flag_field(answer.document, "temporary_certificate"))
    answer.text +=
        "\nThe backup has no private key, and no peer accepts the temporary certificate of this node. At the "
        "authority:\n"
        "  ssh admin@gw posthouse pki request --renew | posthouse pki sign DIR | ssh admin@gw posthouse pki install";
  return print(answer, o.json);
}

}  // namespace

void add_backup_verbs(CLI::App& app, int& code) {
  const auto o = std::make_shared<BackupOptions>();
  CLI::App* save = app.add_subcommand(
      "backup",
      "write configuration, certificates, SSH keys, users, rules, bans, retained messages and consumers to FILE");
  save->add_option("FILE", o->file, "a tar archive; default: standard output");
  save->add_flag("--private-keys", o->private_keys,
                 "include the private keys of the node, their certificates, and the SSH host keys");
  save->add_option("-c,--config", o->config, "configuration of another node than the service's");
  save->footer(
      "Keep the file secret: it always contains password hashes and the secrets of the configuration, such as keys and "
      "passwords for upstreams, pre-shared keys and the JWT secret. With --private-keys it has everything that another "
      "machine needs to take the place of this one. Waiting events and MQTT sessions are not included.\n"
      "  ssh admin@gw posthouse backup --private-keys | gpg --symmetric > gw.backup.gpg");
  save->callback([o, &code] { code = backup(*o); });

  CLI::App* load = app.add_subcommand("restore", "make this node the one of a backup");
  load->add_option("FILE", o->file, "file of `posthouse backup`; default: standard input, with --confirm 5m");
  add_confirm_options(*load, o->confirm, o->no_confirm);
  load->add_flag("--host-keys", o->host_keys, "also replace the SSH host keys, if the backup has them");
  load->add_flag("--consumers-only", o->consumers_only, "only add the named consumers, also on a member of a cluster");
  load->add_flag("--json", o->json, "print the result as JSON");
  load->add_option("-c,--config", o->config, "configuration of the node, which this command restarts");
  load->footer(
      "The node must run, for example with the configuration of a new machine. It restarts. It keeps its own node id "
      "and "
      "its waiting events; users, rules, bans and retained messages are replaced. With --confirm, they are replaced "
      "only "
      "when the command runs again with --no-confirm after `posthouse config confirm`.\n"
      "  gpg --decrypt gw.backup.gpg | ssh admin@gw posthouse restore --no-confirm");
  load->callback([o, &code] {
    if (o->file == "-" && !o->no_confirm && o->confirm.empty()) o->confirm = kConfirmDefault;
    code = restore(*o);
  });
}

}  // namespace ph::cli
