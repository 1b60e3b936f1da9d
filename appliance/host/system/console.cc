#include "host/system/console.h"

#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <vector>

#include "core/settings/parse.h"
#include "core/settings/sections.h"
#include "core/settings/unsafe.h"
#include "host/helper/command.h"
#include "host/system/cards.h"
#include "host/system/places.h"
#include "host/system/status_page.h"
#include "io/child_process.h"
#include "io/config_file.h"

extern char** environ;

namespace ph::host {
namespace {

constexpr int kRefreshMs = 5000;
constexpr size_t kLineMax = 16 * 1024;  // an SSH key; a terminal line has at most 4095 characters
constexpr Duration kApplyTimeout = 5min;

constexpr std::string_view kMenu =
    "\n"
    "  1  network                       5  start the other version\n"
    "  2  add an administrator's key    6  install on another disk\n"
    "  3  import settings from a stick  7  reset\n"
    "  4  roll back the configuration   8  restart or power off\n\n";

class Console {
 public:
  explicit Console(const ConsoleOptions& options) : options_(options) {}

  int run() {
    while (!ended_) {
      show_page();
      const auto choice = read_line(true);
      if (!choice) continue;
      const bool done = choose(*choice);
      page_.clear();
      if (done) ask("\nPress Enter to continue. ");
    }
    return 0;
  }

 private:
  void show_page() {
    const std::string page = status_page(collect_facts(options_.version, options_.socket)) + std::string(kMenu);
    if (page == page_) return;
    page_ = page;
    // Terminals of type "dumb" and unknown ones would show the sequence as text.
    const char* type = std::getenv("TERM");
    if (::isatty(STDOUT_FILENO) && type && std::string_view(type) != "dumb") print("\033[H\033[2J\033[3J");
    print(page_ + "Number: ");
  }
  static void print(std::string_view text) {
    std::fwrite(text.data(), 1, text.size(), stdout);
    std::fflush(stdout);
  }

  /// Returns the next line without spaces at its ends. nullopt: the input has ended, or with `refresh` nothing was
  /// typed for a while.
  std::optional<std::string> read_line(bool refresh) {
    for (;;) {
      if (const size_t end = input_.find('\n'); end != std::string::npos) {
        std::string line = input_.substr(0, end);
        input_.erase(0, end + 1);
        while (!line.empty() && (line.back() == '\r' || line.back() == ' ')) line.pop_back();
        line.erase(0, std::min(line.find_first_not_of(' '), line.size()));
        return line;
      }
      pollfd event{STDIN_FILENO, POLLIN, 0};
      const int ready = ::poll(&event, 1, refresh ? kRefreshMs : -1);
      if (ready == 0) return std::nullopt;
      if (ready < 0 && errno == EINTR) continue;
      std::array<char, 4096> piece{};
      const ssize_t n = ::read(STDIN_FILENO, piece.data(), piece.size());
      if (n < 0 && errno == EINTR) continue;
      if (n <= 0) {
        ended_ = true;
        return std::nullopt;
      }
      if (input_.size() + static_cast<size_t>(n) > kLineMax) input_.clear();  // noise on a serial line
      input_.append(piece.data(), static_cast<size_t>(n));
    }
  }
  std::string ask(std::string_view question) {
    print(question);
    return read_line(false).value_or(std::string());
  }

  /// Runs a verb of this program on the terminal.
  static int run_verb(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), "posthouse");
    auto child = io::ChildProcess::start(std::move(arguments), {}, command_errors::not_started);
    if (!child) print(child.error().to_string() + "\n");
    return child ? child->wait().code : 1;
  }

  /// Returns whether something was printed that a person has to read.
  bool choose(const std::string& choice) {
    if (choice == "1") return network();
    if (choice == "2") return add_key();
    if (choice == "3") return run_verb({"firstboot", "--import"}) >= 0;
    if (choice == "4") return roll_back();
    if (choice == "5") return other_version();
    if (choice == "6") return install();
    if (choice == "7") return reset();
    if (choice == "8") return power();
    if (choice == "9" && std::filesystem::exists(kRecoveryKey)) return forget_recovery_key();
    if (!choice.empty()) print("There is no item " + printable(choice) + ".\n");
    return !choice.empty();
  }
  static std::string printable(std::string text) {
    std::ranges::replace_if(text, [](char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7F; }, '?');
    return text.substr(0, 40);
  }

  bool network() {
    settings::Interface own;
    const CardFacts cards = read_card_facts("");
    std::vector<std::string> devices;
    for (const auto& [name, mac] : cards.present)
      if (settings::parse_mac(mac)) devices.push_back(name);  // tunnels and CAN ports have none
    if (devices.empty()) {
      print("This machine has no network device.\n");
      return true;
    }
    print("\nNetwork devices:");
    for (const std::string& device : devices) print(" " + device);
    own.name = ask("\nDevice [" + devices[0] + "]: ");
    if (own.name.empty()) own.name = devices[0];
    // If the settings of this name follow a renamed card, the name would not select the chosen one.
    if (cards.present.contains(own.name) && !renamed_cards({.interfaces = {own}}, cards).empty())
      own.mac = cards.present.at(std::exchange(own.name, {}));
    std::vector<std::string> dns;
    if (const std::string address = ask("Address with prefix length, like 192.0.2.10/24; empty for DHCP: ");
        !address.empty()) {
      own.addresses = {address};
      const bool v6 = address.find(':') != address.npos;
      (v6 ? own.gateway6 : own.gateway) = ask("Gateway; empty for none: ");
      if (const std::string server = ask("Name server; empty for none: "); !server.empty()) dns = {server};
    }
    const auto current = io::read_config_text(options_.configuration);
    std::string changed;
    std::string fault = current ? change_network(*current, own, dns, changed) : current.error().to_string();
    if (!fault.empty()) {
      print("Nothing was changed:\n" + fault + "\n");
      return true;
    }
    if (ask("This replaces the configuration of all network interfaces. Continue? [y/N] ") != "y") return false;
    const auto applied =
        run_command({"posthouse", "config", "apply", "--no-confirm"}, {.input = changed, .timeout = kApplyTimeout});
    print(applied ? applied->output + applied->errors : applied.error().to_string() + "\n");
    return true;
  }

  bool add_key() {
    const std::string key = ask("\nPublic SSH key (one line, ssh-ed25519 AAAA...): ");
    if (key.empty()) return false;
    run_verb({"system", "add-key", "--", key});
    return true;
  }
  bool roll_back() {
    run_verb({"config", "history"});
    const std::string revision = ask("\nRevision to use; empty for none: ");
    if (revision.empty()) return false;
    run_verb({"config", "rollback", "--no-confirm", "--", revision});
    return true;
  }
  bool other_version() {
    run_verb({"image", "list"});
    if (ask("\nRestart with the other version? [y/N] ") != "y") return false;
    run_verb({"image", "rollback", "--reboot"});
    return true;
  }
  bool install() {
    run_verb({"image", "disks"});
    const std::string disk = ask("\nName of the disk to overwrite; empty for none: ");
    if (disk.empty()) return false;
    std::vector<std::string> verb = {"image", "install"};
    if (ask("Everything on " + printable(disk) + " is lost. Write its name again to continue: ") != disk) return false;
    verb.insert(verb.end(), {"--yes", "--", disk});
    run_verb(verb);
    return true;
  }
  bool reset() {
    const std::string what =
        ask("\nconfig   the configuration; events and certificates stay\n"
            "state    events, MQTT sessions and received files\n"
            "all      everything: the machine starts like a new one\n"
            "What; empty for nothing: ");
    if (what.empty()) return false;
    run_verb({"reset", "--", what});
    return true;
  }
  bool forget_recovery_key() {
    if (ask("\nIs the recovery key noted? [y/N] ") != "y") return false;
    run_verb({"system", "recovery-key", "--noted"});
    return true;
  }
  bool power() {
    const std::string what = ask("\nWrite `restart` or `off`: ");
    if (what == "restart") run_verb({"system", "reboot"});
    if (what == "off") run_verb({"system", "poweroff"});
    return what == "restart" || what == "off";
  }

  const ConsoleOptions& options_;
  std::string page_;   // as printed
  std::string input_;  // not yet used
  bool ended_ = false;
};

}  // namespace

std::string change_network(std::string_view configuration, const settings::Interface& interface,
                           const std::vector<std::string>& dns, std::string& changed) {
  changed = settings::with_interface(configuration, interface, dns);
  settings::Outcome outcome = settings::parse(changed, "posthouse");
  settings::tolerate_unsafe(outcome);
  std::erase_if(outcome.diagnostics, [](const auto& d) { return d.severity != settings::Severity::error; });
  return outcome.to_string("posthouse.toml");
}

int run_console(const ConsoleOptions& options) {
  return Console(options).run();
}

}  // namespace ph::host
