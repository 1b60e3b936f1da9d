#include "io/config_files.h"

#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "base/base64.h"
#include "base/json_text.h"
#include "core/security/jwt.h"
#include "core/security/password.h"
#include "core/security/psk.h"
#include "core/settings/secrets.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/fleet_issuer.h"
#include "io/text_file.h"
#include "io/tls/crypto.h"
#include "io/tls/revocation_order.h"
#include "io/tls/tls.h"
#include "io/tls/tls_session.h"
#include "io/unsafe_files.h"

namespace ph::io {
namespace {

using settings::Diagnostic;
using settings::NamedFile;
using settings::Severity;
using Kind = NamedFile::Kind;

std::string date_of(WallTime t) {
  return to_rfc3339(t).substr(0, 10);
}

class FileCheck {
 public:
  explicit FileCheck(settings::Outcome& outcome) : outcome_(outcome) {}

  void run() {
    bool tls_there = true;
    for (const NamedFile& file : outcome_.files) {
      const bool there = readable(file);
      if (of_tls(file)) tls_there = tls_there && there;
      if (there) content(file);
      if (there && file.kind == Kind::authorities) implied_lists(file);
    }
    if (outcome_.settings)
      for (const settings::Upstream& upstream : outcome_.settings->upstreams)
        certificate_with_key(upstream.login.cert, upstream.login.key);
    if (outcome_.settings)
      for (const settings::LineInput& input : outcome_.settings->inputs) certificate_with_key(input.cert, input.key);
    if (outcome_.settings && tls_there && sound_)
      for (const settings::Listener& listener : outcome_.settings->listeners) listener_files(listener);
    if (outcome_.settings) fleet(outcome_.settings->fleet);
    if (outcome_.settings)
      std::ranges::move(unverifiable_ports(*outcome_.settings), std::back_inserter(outcome_.diagnostics));
    // Its four files as they are used: together.
    if (!outcome_.settings || !outcome_.settings->tls || !tls_there || !sound_) return;
    if (outcome_.settings->fleet.enrols) return;  // the node makes its key and fetches its certificate
    const settings::Tls& tls = *outcome_.settings->tls;
    const auto read = port::TlsContext::read(
        {.ca_file = tls.ca, .certificate_file = tls.cert, .key_file = tls.key, .crl_file = tls.crl});
    if (!read) return add(Severity::error, place_of(tls.key), read.error().detail);
    node_name((*read)->common_name(), tls.cert);
    expiry((*read)->expires(), tls.cert);
    expiring_lists(**read);
  }

 private:
  static bool of_tls(const NamedFile& file) { return file.kind <= Kind::revocations; }
  settings::Place place_of(const std::string& path) const {
    const auto it = std::ranges::find(outcome_.files, path, &NamedFile::path);
    return it == outcome_.files.end() ? settings::Place{} : it->place;
  }
  void add(Severity severity, settings::Place place, std::string message, std::string hint = {}) {
    outcome_.diagnostics.push_back({severity, place, std::move(message), std::move(hint)});
    sound_ = sound_ && severity != Severity::error;
  }

  void implied_lists(const NamedFile& ca) {
    for (const std::string& list : lists_beside(ca.path))
      if (std::string fault = list_fault(list);
          !fault.empty() && std::ranges::count(outcome_.files, list, &NamedFile::path) == 0)
        outcome_.diagnostics.push_back({Severity::error, ca.place, std::move(fault),
                                        "a revocation list beside a CA applies, so replace this file with the list "
                                        "that `posthouse pki revoke` has written",
                                        true});
  }
  void fleet(settings::Fleet from) {
    // readable() has reported a missing key. One that `config export` has left out is that of the running node.
    if (from.manager &&
        secret_text(from.manager->issuer_key).value_or(std::string(settings::kSecretMark)) == settings::kSecretMark)
      from.manager.reset();
    if (const auto read = read_issuer(from); !read) add(Severity::error, {}, read.error().detail);
  }
  /// Peers of the link protocol refuse a node if its name is not the common name of its certificate.
  void node_name(const std::string& certified, const std::string& file) {
    const settings::Settings& s = *outcome_.settings;
    const bool receives = s.receiver && !s.receiver->link.empty() && s.receiver->tls.value_or(false);
    const bool sends = std::ranges::any_of(s.upstreams, [](const settings::Upstream& u) {
      return u.protocol == settings::Protocol::link && u.tls.value_or(false);
    });
    if ((receives || sends) && certified != s.node.name)
      add(Severity::error, place_of(file),
          file + ": the certificate is for \"" + certified + "\", but `node.name` is \"" + s.node.name + "\"",
          "other nodes refuse the connection unless both are equal");
  }
  /// Checks that the certificate of an upstream or input fits to its key.
  void certificate_with_key(const std::string& cert, const std::string& key) {
    if (cert.empty() || ::access(cert.c_str(), R_OK) != 0 || ::access(key.c_str(), R_OK) != 0) return;
    const auto read = port::TlsContext::read({.certificate_file = cert, .key_file = key});
    if (!read) return add(Severity::error, place_of(key), read.error().detail);
    expiry((*read)->expires(), cert);
  }
  void listener_files(const settings::Listener& l) {
    if (l.tls_version_min == settings::TlsVersion::v13 && !tls13_available())
      add(Severity::error, {},
          "listener " + l.name + ": `tls_version_min = \"1.3\"` needs mbedTLS 3.6, which this build does not have");
    if (l.cert.empty() && l.crl.empty()) return;
    const auto read = port::TlsContext::read({.certificate_file = l.cert, .key_file = l.key, .crl_file = l.crl});
    if (!read) return add(Severity::error, place_of(l.cert.empty() ? l.crl : l.key), read.error().detail);
    expiry((*read)->expires(), l.cert);
    expiring_lists(**read);
  }
  /// An expired list is more than advice: it locks out all clients of its authority.
  void expiring_lists(const TlsMaterial& material) {
    for (const ExpiringList& list : material.expiring_lists(wall_now()))
      add(list.at <= wall_now() ? Severity::warning : Severity::note, place_of(list.file),
          list.file + ": the revocation list " + (list.at <= wall_now() ? "expired" : "expires") + " on " +
              date_of(list.at),
          "all certificates of its authority are refused from then on; install a new list");
  }
  void expiry(std::optional<WallTime> at, const std::string& file) {
    if (!at || *at > wall_now() + kExpiryNotice) return;
    add(Severity::warning, place_of(file),
        file + ": the certificate " + (*at <= wall_now() ? "expired" : "expires") + " on " + date_of(*at),
        "issue a new one and reload the node");
  }

  bool readable(const NamedFile& file) {
    struct stat info{};
    if (::stat(file.path.c_str(), &info) != 0) {
      const int why = errno;
      const std::string folder = file.path.substr(0, std::max<size_t>(file.path.rfind('/'), 1));
      const bool elsewhere = why == ENOENT && file.path.starts_with('/') && ::stat(folder.c_str(), &info) != 0;
      const bool unknown = elsewhere || why == EACCES;
      add(unknown ? Severity::warning : Severity::error, file.place, file.path + ": " + std::strerror(why),
          unknown ? "what is in it was not checked" : "");
      return false;
    }
    if (S_ISDIR(info.st_mode)) return add(Severity::error, file.place, file.path + ": Is a directory"), false;
    if (::access(file.path.c_str(), R_OK) != 0)
      return add(Severity::warning, file.place, file.path + ": " + std::strerror(errno),
                 "what is in it was not checked"),
             false;
    return true;
  }

  void content(const NamedFile& file) {
    const bool secret = file.kind == Kind::jwt_secret || file.kind == Kind::server_secret;
    const bool binary = of_tls(file) || file.kind == Kind::server_certificate || file.kind == Kind::server_key;
    const auto text = secret ? read_secret(file.path) : binary ? read_bytes(file.path) : read_installed_text(file.path);
    const std::string fault = text ? fault_of(file, *text) : text.error().detail;
    if (!fault.empty())
      add(Severity::error, file.place, fault.starts_with(file.path) ? fault : file.path + ": " + fault);
  }
  std::string fault_of(const NamedFile& file, const std::string& text) const {
    auto why = [](const auto& result) { return result ? std::string() : result.error().detail; };
    switch (file.kind) {
      case Kind::passwords:
        return why(security::parse_password_file(text));
      case Kind::psk:
        return why(security::parse_psk_file(text));
      case Kind::jwks:
        return why(security::parse_jwks(text));
      case Kind::jwt_key:
        return why(public_key_kind(text, file.path));
      case Kind::jwt_secret: {
        const auto& jwt = outcome_.settings ? outcome_.settings->broker.access.jwt : std::nullopt;
        const bool decoded = !jwt || !jwt->secret_base64 || !security::base64_decode(text).value_or("").empty();
        return text.empty() ? "the secret is empty"
               : decoded    ? ""
                            : "no base64, which secret_base64_encoded says it is";
      }
      case Kind::authorities: {
        TlsOptions options{.ca_file = file.path};
        options.ca_may_have_others = file.path == settings::kSystemAuthorities;
        return why(port::TlsContext::read(options));
      }
      case Kind::server_secret:
        return text.find_first_not_of("\r\n") == text.npos ? "the file is empty" : "";
      case Kind::certificate:
      case Kind::key:
      case Kind::revocations:
      case Kind::server_certificate:
      case Kind::server_key:
        return {};  // together, in run()
    }
    return {};
  }

  settings::Outcome& outcome_;
  bool sound_ = true;
};

}  // namespace

void check_files(settings::Outcome& outcome) {
  FileCheck(outcome).run();
  check_file_safety(outcome);
  check_encryption(outcome);
  std::ranges::stable_sort(outcome.diagnostics, {}, &Diagnostic::place);
}

}  // namespace ph::io
