#include "host/system/status_page.h"

#include <fmt/core.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/base64.h"
#include "base/counted.h"
#include "base/saved_text.h"
#include "codec/json/read.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/inventory/configured_system.h"
#include "host/system/differences.h"
#include "host/system/node_units.h"
#include "host/system/places.h"
#include "host/system/reset.h"
#include "io/api_client.h"
#include "io/config_file.h"
#include "io/tls/crypto.h"
#include "service/dashboard/paths.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr size_t kAddressesShown = 12;
constexpr size_t kAlarmsShown = 5;
constexpr size_t kProblemLinesShown = 12;
constexpr size_t kLineWidth = 200;
constexpr size_t kReportMax = 64 * 1024;

std::string shown(std::string_view text) {
  std::string out(text.substr(0, kLineWidth));
  std::ranges::replace_if(out, [](char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7F; }, '?');
  return out;
}

/// Returns nullopt if the machine has a network card, or is no appliance.
std::optional<std::string> cards_without_driver() {
  const auto outcome = run_command({"/usr/lib/posthouse/without-driver", "network"}, {.timeout = 5s});
  return outcome && outcome->exit == 0 ? std::optional(outcome->output) : std::nullopt;
}

/// Returns the first lines of a text below a heading.
std::string paragraph(std::string_view heading, std::string_view text) {
  std::string out;
  for (size_t lines = 0; !text.empty() && lines < kProblemLinesShown; ++lines)
    out += "  " + shown(take_line(text)) + "\n";
  return out.empty() ? out : fmt::format("\n  {}\n{}", heading, out);
}

/// The report of the last import, until a newer configuration replaces the imported one.
std::string current_problems() {
  if (const std::string notice = moved_notice(); !notice.empty()) return "error: " + notice + "\n";
  struct stat report{}, configuration{};
  if (::stat(std::string(kProvisioningReport).c_str(), &report) != 0) return {};
  const bool newer = ::stat(std::string(kConfiguration).c_str(), &configuration) == 0 &&
                     configuration.st_mtim.tv_sec > report.st_mtim.tv_sec;
  const auto text = read_file(std::string(kProvisioningReport), kReportMax);
  return newer || !text || !text->starts_with("error: ") ? std::string() : *text;
}

/// The fingerprint as `ssh` shows it at the first login: SHA-256 of the key, in base64 without padding.
std::string own_fingerprint() {
  const auto line = read_file(std::string(kHostKeys) + "/ssh_host_ed25519_key.pub", kReportMax);
  if (!line) return {};
  const size_t begin = line->find(' ') + 1;
  const auto key = security::base64_decode(std::string_view(*line).substr(begin, line->find(' ', begin) - begin));
  if (!key) return {};
  std::string text = security::base64_encode(io::MbedCrypto().digest(port::Hash::sha256, *key));
  while (text.ends_with('=')) text.pop_back();
  return "SHA256:" + text;
}

std::string text_member(const json::object& object, std::string_view name) {
  return shown(text_field(object, name));
}

std::string alarm_lines(std::string_view status) {
  const json::value document = parse_json(status);
  const json::value* alarms = !document.is_object() ? nullptr : document.get_object().if_contains("alarms");
  if (!alarms || !alarms->is_array()) return {};
  const json::array& list = alarms->get_array();
  std::string out;
  for (size_t i = 0; i < std::min(list.size(), kAlarmsShown); ++i)
    if (list[i].is_object())
      out += fmt::format("  ALARM {} {}: {}\n", text_member(list[i].get_object(), "code"),
                         text_member(list[i].get_object(), "about"), text_member(list[i].get_object(), "text"));
  if (list.size() > kAlarmsShown) out += "  " + counted(list.size() - kAlarmsShown, "further alarm") + "\n";
  return out;
}

}  // namespace

PageFacts collect_facts(std::string_view version, const std::string& socket) {
  PageFacts out{std::string(version), io::host_name(), own_addresses(), own_fingerprint(), {}, current_problems()};
  if (auto answer = io::ask_api(socket, {.target = "/api/v5/status"}); answer && answer->status == 200)
    out.status = std::move(answer->body);
  if (const auto answer = io::ask_api(socket, {.target = std::string(dashboard::kSetupCodePath)}))
    out.setup_code = dashboard::setup_code_in(*answer);
  if (out.addresses.empty()) out.without_driver = cards_without_driver();
  const settings::System system = configured_system();
  for (const auto& [about, text] : absent_cards(system, read_running_machine(system)))
    out.absent_cards += about + ": " + text + "\n";
  const auto keys = read_file(std::string(kAuthorizedKeys), kReportMax);
  out.has_administrator = !keys || !keys->empty();  // the file is missing until the boot has applied the settings
  out.recovery_key = read_file(std::string(kRecoveryKey), kReportMax).value_or(std::string());
  return out;
}

std::string status_page(const PageFacts& facts) {
  std::string out = fmt::format("posthouse {}   {}\n\n", facts.version, facts.hostname);
  if (facts.addresses.empty())
    out += fmt::format("  address      none; {}\n", facts.without_driver          ? "no network card was found"
                                                    : !facts.absent_cards.empty() ? "a configured card is absent"
                                                                                  : "is a network cable connected?");
  for (size_t i = 0; i < std::min(facts.addresses.size(), kAddressesShown); ++i)
    out +=
        fmt::format("  {:<12} {}   {}\n", i == 0 ? "address" : "", facts.addresses[i].second, facts.addresses[i].first);
  if (!facts.fingerprint.empty()) out += fmt::format("  {:<12} {}\n", "SSH host key", facts.fingerprint);
  if (!facts.setup_code.empty()) out += fmt::format("  {:<12} setup code {}\n", "dashboard", shown(facts.setup_code));
  if (const auto unsent = unsent_events(facts.status)) {
    out += fmt::format("  {:<12} running; {} waiting", "node", counted(unsent->events, "event"));
    out += unsent->unread_bytes ? ", " + counted(unsent->unread_bytes, "unread byte") + " in files\n" : "\n";
    out += alarm_lines(facts.status);
  } else {
    out += fmt::format("  {:<12} not running\n", "node");
  }
  if (!facts.has_administrator)
    out +=
        "\n  Nobody can log in yet: this machine has no SSH key of an administrator.\n"
        "  Choose 2 and enter a public key, or attach a stick with the label POSTHOUSE\n"
        "  and the file authorized_keys, and choose 3. Then run: ssh admin@ADDRESS\n";
  if (!facts.recovery_key.empty())
    out += fmt::format(
        "\n  Recovery key of the encrypted data, for a start without this machine's TPM:\n\n    {}\n\n"
        "  Note it, then choose 9: the machine deletes its copy and never shows it again.\n",
        shown(facts.recovery_key));
  return out + paragraph("Configured cards that are absent; choose 1 to use another one:", facts.absent_cards) +
         paragraph("Devices without a driver:", facts.without_driver.value_or("")) +
         paragraph("Settings were not imported completely:", facts.problems);
}

}  // namespace ph::host
