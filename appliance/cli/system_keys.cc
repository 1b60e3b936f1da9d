#include "cli/system_keys.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "base/join.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/helper.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/service.h"
#include "host/revisions/stored_credentials.h"
#include "host/system/places.h"
#include "io/config_file.h"
#include "service/admin/text_table.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kUnknownKey{"system.unknown_key"}, kLastKey{"system.last_key"};

host::HelperAnswer key_failure(const Error& error) {
  return {error.code == kUnknownKey ? kInvalid : kFailed, error.to_string(), {}};
}

/// Writes first the files that outlive a restart, then the one that sshd reads.
Result<> use_keys(const host::AdminKeys& keys) {
  PH_TRY(keys.save());
  std::string lines;
  for (const host::AdminKey& key : keys.valid()) lines += key.line + "\n";
  return host::replace_file(std::string(host::kAuthorizedKeys), lines, {0644, 0, 0});
}

Result<host::AdminKey> chosen_key(std::vector<host::AdminKey> keys, const std::string& given) {
  std::erase_if(keys, [&](const host::AdminKey& key) {
    return given.empty() ||
           (key.fingerprint != given && key.comment != given && key.fingerprint != host::key_fingerprint(given));
  });
  if (keys.size() == 1) return keys.front();
  return fail(kUnknownKey, (keys.empty() ? "no key matches `" : "several keys match `") + printable(given) +
                               "`; use a fingerprint of `posthouse system keys`");
}

Result<host::AdminKey> bar_key(const std::string& given, bool force) {
  PH_ASSIGN(host::RevisionLog log, host::RevisionLog::open(host::revisions_of(kServiceConfiguration), 1min));
  PH_ASSIGN(host::AdminKeys keys, host::AdminKeys::open(""));
  PH_ASSIGN(host::AdminKey key, chosen_key(keys.valid(), given));
  keys.bar(key.fingerprint);
  if (!force && keys.valid().empty())
    return fail(kLastKey, "this is the last key; add another one first. With --force, only the console remains");
  if (!force && log.pending() && keys.valid(log.text(log.pending()->previous).value_or("")).empty())
    return fail(kLastKey, "the other keys end with the pending change; run `posthouse config confirm` first");
  PH_TRY(use_keys(keys));
  PH_TRY(host::erase_admin_key(log, kServiceConfiguration, key.fingerprint));
  if (key.configured) (void)host::systemd_service({})->reload();  // only for `config export`; the node may be stopped
  return key;
}

}  // namespace

host::HelperAnswer list_admin_keys(const host::HelperRequest&) {
  const auto keys = host::AdminKeys::open("");
  if (!keys) return key_failure(keys.error());
  admin::TextTable table({"fingerprint", "source", "comment"});
  boost::json::array rows;
  for (const host::AdminKey& key : keys->valid()) {
    const char* const source = key.configured ? "configuration" : "machine";
    table.add({key.fingerprint, source, key.comment});
    rows.push_back(boost::json::object{
        {"fingerprint", key.fingerprint}, {"source", source}, {"comment", key.comment}, {"key", key.line}});
  }
  std::string text = table.empty() ? "no keys\n" : "";
  if (!table.empty()) table.print(text, 3);
  return {kDone, std::move(text), {{"schema", 1}, {"data", std::move(rows)}}};
}

host::HelperAnswer add_admin_key(const host::HelperRequest& request) {
  const std::string key = host::plain_key_line(request.text("key"));
  if (const std::string fault = settings::ssh_key_fault(key); !fault.empty()) return {kInvalid, fault, {}};
  auto keys = host::AdminKeys::open("");
  if (!keys) return key_failure(keys.error());
  keys->add(key);
  if (const auto used = use_keys(*keys); !used) return key_failure(used.error());
  return {kDone, "The key is valid now: ssh admin@" + io::host_name(), {}};
}

host::HelperAnswer remove_admin_key(const host::HelperRequest& request) {
  const auto key = bar_key(request.text("key"), request.flag("force"));
  if (!key) return key_failure(key.error());
  return {kDone,
          "removed " + key->fingerprint + " " + printable(key->comment) +
              (key->configured ? ", also from system.admin_keys" : "") +
              "\nIts running commands continue; `posthouse system reboot` ends them.",
          {}};
}

void add_key_verbs(CLI::App& system, int& code) {
  struct Options {
    std::vector<std::string> words;  // ssh drops the quotes around a key
    bool json = false, force = false;
  };
  const auto o = std::make_shared<Options>();
  const auto add = [&](const char* name, const char* help, const char* action) {
    return system.add_subcommand(name, help)->callback([o, action, &code] {
      code = perform(action, {{"key", join_texts(o->words, " ")}, {"force", o->force}}, -1, o->json);
    });
  };
  add("keys", "list the SSH keys of administrators", "list-admin-keys")->add_flag("--json", o->json, "print JSON");
  add("add-key", "allow an administrator to log in over SSH", "add-admin-key")
      ->add_option("KEY", o->words, "public key, one line")
      ->required();
  CLI::App* remove = add("remove-key", "refuse an SSH key from now on", "remove-admin-key");
  remove->add_option("KEY", o->words, "its fingerprint, its comment, or the public key")->required();
  remove->add_flag("--force", o->force, "also remove the last key");
  remove->footer("No rollback, import or restore brings the key back; `system add-key` does.");
}

}  // namespace ph::cli
