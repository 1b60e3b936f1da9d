#include "cli/ssh.h"

#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <span>
#include <string_view>

#include "cli/cli.h"
#include "host/helper/words.h"
#include "host/inventory/admin_keys.h"
#include "host/system/places.h"
#include "io/config_file.h"
#include "io/text_file.h"

namespace ph::cli {
namespace {

constexpr const char* kMark = "POSTHOUSE_SSH";
constexpr const char* kConsumerName = "POSTHOUSE_SSH_CONSUMER";
constexpr const char* kConsumerSocket = "POSTHOUSE_SSH_SOCKET";
constexpr const char* kLoginFile = "SSH_USER_AUTH";  // sshd writes "publickey TYPE KEY" to it
constexpr ErrorCode kSshFailed{"ssh.failed"}, kKeyRemoved{"ssh.key_removed"};

/// Verbs that are available over SSH; a new one is not, until it is added here. A verb of a group is "GROUP VERB"; a
/// group without an entry of this kind has all its verbs.
constexpr std::string_view kVerbs[] = {"accounts",
                                       "acl",
                                       "alarms",
                                       "api-keys",
                                       "audit",
                                       "backup",
                                       "ban",
                                       "clients",
                                       "cluster",
                                       "config",
                                       "console",
                                       "dead-letter",
                                       "events",
                                       "firstboot",
                                       "fleet",
                                       "fleet actions",
                                       "fleet adopt",
                                       "fleet apply",
                                       "fleet certificates",
                                       "fleet configure",
                                       "fleet devices",
                                       "fleet devices apply",
                                       "fleet devices list",
                                       "fleet devices revoke",
                                       "fleet diff",
                                       "fleet fetch",
                                       "fleet forget",
                                       "fleet invitations",
                                       "fleet invite",
                                       "fleet keys",
                                       "fleet list",
                                       "fleet pause",
                                       "fleet promote",
                                       "fleet resume",
                                       "fleet revoke",
                                       "fleet rollback",
                                       "fleet setup",
                                       "fleet show",
                                       "fleet status",
                                       "fleet submit",
                                       "fleet uninvite",
                                       "fleet upload",
                                       "fleet withdraw",
                                       "flush",
                                       "image",
                                       "log",
                                       "pki",
                                       "pki install",
                                       "pki request",
                                       "pki show",
                                       "publish",
                                       "rebalance",
                                       "reset",
                                       "restore",
                                       "retained",
                                       "route",
                                       "selftest",
                                       "spool",
                                       "status",
                                       "subscribe",
                                       "subscriptions",
                                       "support",
                                       "system",
                                       "system add-key",
                                       "system data-disk",
                                       "system unlock-data-disk",
                                       "system keys",
                                       "system remove-key",
                                       "system restart-node",
                                       "system set-time",
                                       "system show",
                                       "system recovery-key",
                                       "system reboot",
                                       "system poweroff",
                                       "tap",
                                       "top",
                                       "topics",
                                       "trace",
                                       "upgrade",
                                       "upstream",
                                       "users"};
constexpr std::string_view kConsumerVerbs[] = {
    "events",        "events chunks", "events confirm", "events consumers", "events download",
    "events forget", "events read",   "events release", "events search",    "events categories"};
constexpr std::array<std::string_view, 4> kOptionsRefused = {"--config", "--socket", "--boot", "--fleet"};
/// Names of arguments that are files or directories of the gateway.
constexpr std::array<std::string_view, 3> kFileArguments = {"FILE", "DIR", "LSD_CONF"};

template <class List>
bool contains(const List& list, std::string_view item) {
  return std::ranges::find(list, item) != std::ranges::end(list);
}

bool is_available(const std::string& group, const std::string& verb) {
  using Verbs = std::span<const std::string_view>;
  const Verbs verbs = ssh_consumer() ? Verbs(kConsumerVerbs) : Verbs(kVerbs);
  if (group.empty()) return contains(verbs, verb) || verb == "version";
  const bool some_only = std::ranges::any_of(verbs, [&](std::string_view v) { return v.starts_with(group + " "); });
  return !some_only || contains(verbs, group + " " + verb);
}

std::string no_file(const std::string& value) {
  if (value == "-" || value.starts_with("https://")) return {};
  return "files of the gateway are not available over SSH; use - and standard input";
}

void restrict_options(CLI::App& verb) {
  for (CLI::Option* option : verb.get_options()) {
    const auto has_name = [option](std::string_view name) { return option->check_name(std::string(name)); };
    const bool key_file = verb.get_name() == "rollback" && has_name("--key");  // the key stays with the operator
    if (key_file || std::ranges::any_of(kOptionsRefused, has_name))
      verb.remove_option(option);
    else if (std::ranges::any_of(kFileArguments, has_name))
      option->check(no_file);
  }
}

void restrict_verbs(CLI::App& app, const std::string& group) {
  for (CLI::App* verb : app.get_subcommands(std::function<bool(CLI::App*)>())) {
    if (!is_available(group, verb->get_name())) {
      app.remove_subcommand(verb);
      continue;
    }
    restrict_options(*verb);
    restrict_verbs(*verb, group.empty() ? verb->get_name() : group + " " + verb->get_name());
  }
}

/// Runs this program with the words of the client's command. Returns only on failure.
int run_words(std::vector<std::string> words, const SshConsumer& consumer) {
  if (!words.empty() && words.front() == "posthouse") words.erase(words.begin());
  if (words.empty() && !consumer.name.empty()) words = {"events", "--help"};
  if (words.empty()) words = {"console"};
  words.insert(words.begin(), "posthouse");
  std::vector<std::string> environment = {std::string(kMark) + "=1", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"};
  if (!consumer.name.empty()) {
    environment.push_back(std::string(kConsumerName) + "=" + consumer.name);
    environment.push_back(std::string(kConsumerSocket) + "=" + consumer.socket);
  }
  for (const char* name : {"TERM", "LANG", "SSH_CONNECTION", kLoginFile})
    if (const char* value = std::getenv(name)) environment.push_back(std::string(name) + "=" + value);
  const auto pointers = [](std::vector<std::string>& from) {
    std::vector<char*> out;
    for (std::string& s : from) out.push_back(s.data());
    out.push_back(nullptr);
    return out;
  };
  ::execve("/proc/self/exe", pointers(words).data(), pointers(environment).data());
  return report_error(kFailed, fail_errno(kSshFailed, "posthouse", errno).error());
}

}  // namespace

void add_ssh_verb(CLI::App& app, int& code) {
  CLI::App* ssh = app.add_subcommand("ssh", "run the command of an SSH client; forced command of sshd");
  ssh->group("");
  const auto consumer = std::make_shared<SshConsumer>();
  ssh->add_option("--consumer", consumer->name, "name of the [[system.consumer]] with the key");
  ssh->add_option("--socket", consumer->socket, "socket of the node for consumers");
  ssh->callback([consumer, &code] {
    const char* command = std::getenv("SSH_ORIGINAL_COMMAND");
    const auto words = host::split_words(command ? command : "");
    code = words ? run_words(*words, *consumer) : report_error(kInvalid, words.error());
  });
}

bool over_ssh() {
  return std::getenv(kMark) != nullptr;
}

std::optional<SshConsumer> ssh_consumer() {
  const char* const name = std::getenv(kConsumerName);
  const char* const socket = std::getenv(kConsumerSocket);
  return name && socket ? std::optional(SshConsumer{name, socket}) : std::nullopt;
}

Result<> check_ssh_key(const std::vector<std::string>& words) {
  const char* const login = std::getenv(kLoginFile);
  if (!over_ssh() || !login || !io::is_appliance()) return {};
  const auto text_at = [](std::string_view path) { return io::read_bytes(std::string(path)).value_or(""); };
  const auto removed = [] { return fail(kKeyRemoved, "the key of this connection is no longer valid; log in again"); };
  const std::vector<std::string> methods = host::key_lines(text_at(login));
  if (methods.empty()) return removed();
  const std::string key = methods[0].substr(methods[0].find(' ') + 1);
  const std::string_view list = ssh_consumer() ? host::kConsumerKeys : host::kAuthorizedKeys;
  if (text_at(list).contains(key)) return {};
  if (contains(host::key_lines(text_at(host::kRemovedKeys)), host::key_fingerprint(key))) return removed();
  // A change that replaces the operator's own key can still be completed.
  if (words.size() >= 2 && words[0] == "config" && (words[1] == "confirm" || words[1] == "revert")) return {};
  // sshd accepts other encodings of a key than the one that it reports. That must not lock out a new login.
  std::error_code no_list, no_login;
  const bool unchanged =
      std::filesystem::last_write_time(list, no_list) < std::filesystem::last_write_time(login, no_login);
  return unchanged && !no_list ? Result<>() : removed();
}

void restrict_to_ssh(CLI::App& app) {
  if (over_ssh()) restrict_verbs(app, {});
}

}  // namespace ph::cli
