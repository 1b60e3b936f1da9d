#include "io/config_places.h"

#include <netinet/in.h>
#include <pwd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <map>
#include <optional>
#include <set>

#include "core/settings/paths.h"
#include "io/config_file.h"
#include "io/listen_address.h"
#include "port/network.h"

namespace ph::io {
namespace {

using settings::Diagnostic;
using settings::NamedPlace;
using settings::Severity;
using PlaceKind = NamedPlace::Kind;
using boost::asio::ip::tcp;

std::string parent_of(const std::string& path) {
  return path.substr(0, std::max<size_t>(path.rfind('/'), 1));
}

/// Returns the state of a path, or nullopt and errno in `why`.
std::optional<struct stat> stat_of(const std::string& path, int& why) {
  struct stat info{};
  if (::stat(path.c_str(), &info) == 0) return info;
  why = errno;
  return std::nullopt;
}

/// Directories that are created when services start: they may be missing now.
bool made_at_start(const std::string& path) {
  return path.starts_with("/run/") || path.starts_with("/var/run/");
}

/// Returns true if the user of posthouse.service may write the directory, and this process is another user.
bool is_of_service(const struct stat& info) {
  std::array<char, 4096> strings{};
  passwd entry{}, *user = nullptr;
  ::getpwnam_r("posthouse", &entry, strings.data(), strings.size(), &user);
  return user && user->pw_uid == info.st_uid && info.st_uid != ::geteuid() && (info.st_mode & S_IRWXU) == S_IRWXU;
}

/// Returns true if the directory that hides this path from the process is one of the service.
bool is_hidden_by_service(std::string path) {
  for (int why = EACCES; why == EACCES && path.size() > 1;) {
    path = parent_of(path);
    if (const auto info = stat_of(path, why)) return is_of_service(*info);
  }
  return false;
}

class PlaceCheck {
 public:
  explicit PlaceCheck(settings::Outcome& outcome) : outcome_(outcome) {}

  void run() {
    for (const NamedPlace& place : outcome_.places) {
      at_ = &place;
      if (place.kind == PlaceKind::address)
        address();
      else if (place.text.starts_with('/'))  // otherwise reported before
        place.kind == PlaceKind::socket ? socket() : folder();
    }
  }

 private:
  void add(Severity severity, const std::string& message, std::string hint = {}) {
    outcome_.diagnostics.push_back({severity, at_->place, "`" + at_->key + "`: " + message, std::move(hint)});
  }
  void add(Severity severity, const std::string& path, int os_error, std::string hint = {}) {
    add(severity, path + ": " + std::strerror(os_error), std::move(hint));
  }

  /// Whether this process may make something in a folder that is there. Another user may where it may not.
  void writable(const std::string& path, const struct stat& info) {
    if (::access(path.c_str(), W_OK | X_OK) == 0) return;
    const int why = errno;
    if (why == EACCES && is_of_service(info)) return;
    const bool ours = info.st_uid == ::geteuid();
    add(why == EACCES && !ours ? Severity::warning : Severity::error, path, why,
        why == EACCES && !ours ? "another user may write there; was this checked as the one that runs the node?" : "");
  }

  // --- folders: made with all that lead to them, as far as they are not there

  void folder() {
    int why = 0;
    std::string path = at_->text;
    auto info = stat_of(path, why);
    while (!info && why == ENOENT && path.size() > 1) {
      struct stat link{};
      if (::lstat(path.c_str(), &link) == 0) return add(Severity::error, path + " is a link to nothing");
      path = parent_of(path);
      info = stat_of(path, why);
    }
    if (!info && why == EACCES && is_hidden_by_service(path)) return;
    if (!info && why == EACCES) return add(Severity::warning, path, why, "it was not checked");
    if (!info) return add(Severity::error, path, why);
    if (!S_ISDIR(info->st_mode)) return add(Severity::error, path + " is there and is no directory");
    writable(path, *info);
    if (at_->key == "agent.dir") source(path);
    if (path == at_->text) alone(*info);
  }
  /// parse() has compared the text of `agent.dir` with the system's directories; this compares the resolved paths.
  void source(const std::string& existing) {
    const auto& settings = outcome_.settings;
    if (!settings || !settings->agent || settings->agent->mode_set) return;
    std::error_code unknown;
    const std::string real = std::filesystem::canonical(existing, unknown).string();
    if (unknown || real == existing) return;
    if (const std::string_view system = settings::system_directory(real + at_->text.substr(existing.size()));
        !system.empty())
      add(Severity::error, at_->text + " leads to " + real + ", and the agent deletes the files that it has delivered",
          "write `mode = \"tail\"` to keep the files, or `mode = \"spool\"` if they may be deleted");
  }
  /// Reports different paths of the same directory: the second user would find it locked, or mix two kinds of files.
  void alone(const struct stat& info) {
    const auto [it, fresh] = folders_.try_emplace({info.st_dev, info.st_ino}, at_);
    if (fresh || it->second->text == at_->text) return;  // equal paths were reported before
    add(Severity::error, at_->text + " is the folder of `" + it->second->key + "` under another name");
  }

  // --- the API's socket

  void socket() {
    struct stat found{};
    if (::lstat(at_->text.c_str(), &found) == 0) {
      if (!S_ISSOCK(found.st_mode)) add(Severity::error, at_->text + " is there and is no socket");
    } else if (errno != ENOENT && errno != EACCES) {
      return add(Severity::error, at_->text, errno);
    }
    const std::string folder = parent_of(at_->text);
    int why = 0;
    const auto info = stat_of(folder, why);
    if (info && !S_ISDIR(info->st_mode)) return add(Severity::error, folder + " is there and is no directory");
    if (info) return writable(folder, *info);
    int ignored = 0;
    const bool elsewhere = why == EACCES || made_at_start(at_->text) || !stat_of(parent_of(folder), ignored);
    add(elsewhere ? Severity::warning : Severity::error, folder, why,
        elsewhere ? "it has to be there when the node starts" : "make it: the node does not make the socket's folder");
  }

  // --- addresses

  void address() {
    const auto at = port::parse_endpoint(at_->text);
    if (!at || at->host.empty()) return;  // reported before, or all addresses
    boost::system::error_code no_number;
    (void)boost::asio::ip::make_address(at->host, no_number);
    const auto addresses = listen_addresses(at->host);
    if (!addresses || std::ranges::none_of(*addresses, is_own_address))
      return add(Severity::warning, absence_text(at->host, addresses),
                 "the node would wait for it; to listen at all addresses write \"*:" + std::to_string(at->port) + "\"");
    const size_t before = outcome_.diagnostics.size();
    for (const auto& address : without_ceded(*addresses, *at))
      if (outcome_.diagnostics.size() == before) listens({address, at->port}, static_cast<bool>(no_number));
  }
  /// Among MQTT listeners, `localhost` leaves one address to a listener that has its number (node/broker_options.cc).
  Addresses without_ceded(const Addresses& all, const port::Endpoint& at) const {
    if (at.host != "localhost" || at_->key != "listener.bind") return all;
    Addresses kept = all;
    for (const NamedPlace& other : outcome_.places)
      if (const auto its = port::parse_endpoint(other.text); its && other.key == at_->key && its->port == at.port)
        std::erase_if(kept, [&](const auto& address) { return address.to_string() == its->host; });
    return kept.empty() ? all : kept;
  }
  /// errno of binding a socket there, which is given back at once.
  static int bind_fault(const tcp::endpoint& to) {
    const int descriptor = ::socket(to.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (descriptor < 0) return errno;
    const int why = ::bind(descriptor, to.data(), static_cast<socklen_t>(to.size())) == 0 ? 0 : errno;
    ::close(descriptor);
    return why;
  }
  /// It could; whether this user may use such a port, and whether a name is an address that is there in numbers, too.
  void listens(const tcp::endpoint& at, bool named) {
    constexpr uint16_t kFirstFree = 1024;
    if (at.port() == 0) return;
    // On the appliance, the node always runs as posthouse.service, which has the capability.
    if (at.port() < kFirstFree && !is_appliance() && bind_fault(at) == EACCES)
      add(Severity::warning, "port " + std::to_string(at.port()) + ": " + std::strerror(EACCES),
          "the node needs CAP_NET_BIND_SERVICE for it");
    const auto [it, fresh] = listening_.try_emplace(at, std::pair(at_, named));
    if (!fresh && it->second.first->text == at_->text) return;  // parse() has reported equal texts
    if (!fresh && (named || it->second.second))
      add(Severity::error, "a second listener at " + port::Endpoint{at.address().to_string(), at.port()}.to_string(),
          "the first is at line " + std::to_string(it->second.first->place.line));
  }

  settings::Outcome& outcome_;
  const NamedPlace* at_ = nullptr;
  std::map<std::pair<dev_t, ino_t>, const NamedPlace*> folders_;
  std::map<tcp::endpoint, std::pair<const NamedPlace*, bool>> listening_;
};

}  // namespace

void check_places(settings::Outcome& outcome) {
  PlaceCheck(outcome).run();
  std::ranges::stable_sort(outcome.diagnostics, {}, &Diagnostic::place);
}

std::vector<Diagnostic> clashing_listeners(settings::Outcome outcome) {
  outcome.diagnostics.clear();
  std::erase_if(outcome.places, [](const NamedPlace& place) { return place.kind != PlaceKind::address; });
  check_places(outcome);
  std::erase_if(outcome.diagnostics, [](const Diagnostic& one) { return one.severity != Severity::error; });
  return std::move(outcome.diagnostics);
}

std::vector<std::string> added_absent_addresses(const settings::Outcome& before, const settings::Outcome& after) {
  std::set<std::string> known;
  for (const NamedPlace& place : before.places)
    if (const auto at = port::parse_endpoint(place.text); at && place.kind == PlaceKind::address)
      known.insert(at->host);
  std::vector<std::string> out;
  for (const NamedPlace& place : after.places) {
    const auto at = port::parse_endpoint(place.text);
    if (!at || place.kind != PlaceKind::address || !known.insert(at->host).second) continue;
    if (const auto addresses = listen_addresses(at->host);
        !addresses || std::ranges::none_of(*addresses, is_own_address))
      out.push_back("`" + place.key + "`: " + absence_text(at->host, addresses));
  }
  return out;
}

}  // namespace ph::io
