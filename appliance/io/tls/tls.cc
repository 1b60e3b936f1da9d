#include "io/tls/tls.h"

#include <algorithm>
#include <chrono>
#include <span>

#include "base/hash.h"
#include "base/log.h"
#include "base/mask.h"
#include "io/clock.h"
#include "io/tls/fleet_keys.h"
#include "io/tls/fleet_trust.h"
#include "io/tls/hello_mismatch.h"
#include "io/tls/pem_files.h"
#include "io/tls/revocation_order.h"
#include "io/tls/tls_session.h"

namespace ph::io {
namespace {

using mbed::to_seconds;

constexpr uint32_t kDateFaults = MBEDTLS_X509_BADCERT_FUTURE | MBEDTLS_X509_BADCERT_EXPIRED |
                                 MBEDTLS_X509_BADCRL_FUTURE | MBEDTLS_X509_BADCRL_EXPIRED;
/// A longer file is a bundle of public authorities, some of which always end soon.
constexpr size_t kWatchedAuthoritiesMax = 16;

/// Also true for the issuer itself, and if `ca_file` has it instead of `issuers`.
bool is_of_fleet(const mbedtls_x509_crt& certificate) {
  return mbed::view(certificate.issuer_raw).contains("posthouse fleet");
}

bool covers(const mbedtls_x509_crl& list, const mbedtls_x509_crt& certificate) {
  const auto issuer = [](const auto& of) { return std::span(of.issuer_raw.p, of.issuer_raw.len); };
  return std::ranges::equal(issuer(list), issuer(certificate));
}

bool is_root(const mbedtls_x509_crt& certificate) {
  return mbed::view(certificate.subject_raw) == mbed::view(certificate.issuer_raw);
}

/// A renewed certificate of an authority has the same hash.
uint64_t anchor_hash(ByteView subject, ByteView key) {
  return fnv1a(key, fnv1a(subject));
}

uint64_t anchor_hash(const mbedtls_x509_crt& authority) {
  return anchor_hash(mbed::view(authority.subject_raw), mbed::view(authority.pk_raw));
}

uint64_t serial_hash(ByteView issuer, ByteView serial) {
  return fnv1a(serial, fnv1a(issuer));
}

uint64_t serial_hash(const mbedtls_x509_buf& issuer, const mbedtls_x509_buf& serial) {
  return serial_hash(mbed::view(issuer), mbed::view(serial));
}

void add_revoked(const mbedtls_x509_crl* first, std::unordered_set<uint64_t>& to) {
  for (const mbedtls_x509_crl* list = first; list; list = list->next)
    for (const mbedtls_x509_crl_entry* entry = &list->entry; entry && entry->serial.len > 0; entry = entry->next)
      to.insert(serial_hash(list->issuer_raw, entry->serial));
}

}  // namespace

bool tls13_available() {
  return mbed::kHasTls13;
}

Result<bool> has_root_certificate(const std::string& path) {
  mbed::Certificates all;
  PH_TRY(read_certificates(path, all));
  for (const mbedtls_x509_crt* each = all.get(); each; each = each->next)
    if (is_root(*each)) return true;
  return false;
}

Result<std::shared_ptr<port::TlsContext>> make_tls_server(const TlsOptions& options) {
  if (options.certificate_file.empty() && !options.psk)
    return fail(tls_errors::bad_file, "a TLS server needs a certificate");
  if (options.ca_file.empty() && options.peer != PeerCertificate::none)
    return fail(tls_errors::bad_file, "verifying clients needs a CA");
  return port::TlsContext::load(options);
}

Result<std::shared_ptr<port::TlsContext>> make_tls_client(const TlsOptions& options) {
  if (options.ca_file.empty()) return fail(tls_errors::bad_file, "a TLS client needs a CA to verify its server");
  return port::TlsContext::load(options);
}

// --- TlsMaterial

Result<std::shared_ptr<const TlsMaterial>> TlsMaterial::load(const TlsOptions& options) {
  if (options.tls13_only && !mbed::kHasTls13)
    return fail(tls_errors::unsupported, "TLS 1.3 needs mbedTLS 3.6; this build has " MBEDTLS_VERSION_STRING);
  if (options.certificate_file.empty() != options.key_file.empty())
    return fail(tls_errors::bad_file, "a certificate and its key are given together or not at all");
  auto material = std::make_shared<TlsMaterial>();
  material->psk_ = options.psk;
  material->asks_for_certificates_ = options.peer != PeerCertificate::none;
  material->suites_ = mbed::suites(has_aes_instructions(), options.psk != nullptr, options.strict);
  material->requires_certificates_ = options.peer == PeerCertificate::required;
  material->fleet_ = {.trust = options.fleet,
                      .receives_links = !options.issuers.empty(),
                      .doubts_clock = options.clock_floor,
                      .ignores_start = options.ignores_start,
                      .ignores_dates = options.ignores_dates};
  material->tls13_only_ = options.tls13_only;
  if (options.resumes) material->saved_sessions_ = std::make_unique<SavedTlsSessions>();
  PH_TRY(material->read_files(options));
  PH_TRY(material->configure(material->server_.get(), options, true));
  PH_TRY(material->configure(material->client_.get(), options, false));
  return material;
}

Result<> TlsMaterial::read_files(const TlsOptions& options) {
  if (!options.ca_file.empty()) {
    PH_TRY(read_certificates(options.ca_file, authorities_, options.ca_may_have_others));
    if (!options.ca_may_have_others) watch_authorities(authorities_.get(), options.ca_file);
    PH_TRY(add_issuers(options.issuers));
    for (mbedtls_x509_crt* ca = authorities_.get(); ca; ca = ca->next) {
      anchors_.try_emplace(anchor_hash(*ca));
      if (asks_for_certificates_ && is_of_fleet(*ca)) fleet_.trusts_issuer = true;
      mbed::keep_signing_tables(ca, &ca->pk);
    }
    for (const std::string& file : lists_beside(options.ca_file))
      if (file != options.crl_file && file != options.required_crl_file) read_list_beside(file);
    has_ca_ = true;
  }
  PH_TRY(read_lists(options.crl_file, false));
  PH_TRY(read_lists(options.required_crl_file, true));
  for (const KnownList& list : options.known_lists ? std::span(*options.known_lists) : std::span<const KnownList>()) {
    const bool applies = list.beside || list.file == options.crl_file || list.file == options.required_crl_file;
    if (!applies || !anchors_.contains(anchor_hash(list.issuer, list.key))) continue;
    for (const std::string& serial : list.serials) revocations_.certificates.insert(serial_hash(list.issuer, serial));
  }
  if (!options.certificate_file.empty()) {
    PH_TRY(read_certificates(options.certificate_file, own_));
    PH_TRY(read_key(options.key_file, key_, generator_));
    if (has_ca_ && !options.ca_may_have_others) complete_chain();
    if (mbed::check_pair(own_.get(), key_.get(), generator_) != 0)
      return fail(tls_errors::mismatch, options.key_file + " is not the key of " + options.certificate_file);
    mbed::keep_signing_tables(own_.get(), key_.get());
    watch_authorities(own_->next, options.certificate_file);
    has_certificate_ = true;
    expires_ = to_seconds(own_->valid_to);
  }
  mbed::warm_up(has_certificate_ ? key_.get() : nullptr, has_ca_ ? authorities_.get() : nullptr, generator_);
  return {};
}

void TlsMaterial::watch_authorities(const mbedtls_x509_crt* first, const std::string& file) {
  size_t count = 0;
  for (const mbedtls_x509_crt* ca = first; ca; ca = ca->next) ++count;
  for (const mbedtls_x509_crt* ca = first; ca && count <= kWatchedAuthoritiesMax; ca = ca->next)
    if (AuthorityTimes& times = authority_times_[anchor_hash(*ca)]; times.until < to_seconds(ca->valid_to))
      times = {file, mbed::subject_part(ca, mbed::kCommonName), to_seconds(ca->valid_from), to_seconds(ca->valid_to)};
}

Result<> TlsMaterial::add_issuers(const std::vector<std::string>& issuers) {
  for (const std::string& issuer : issuers) {
    PH_ASSIGN(const std::string names, issuer_names(issuer));
    if (const int code = mbed::parse_certificate(authorities_, issuer))
      return fail(tls_errors::bad_file, mbed::reason(code));
    const mbedtls_x509_crt* added = authorities_.get();
    while (added->next) added = added->next;
    anchors_[anchor_hash(*added)] = names;
  }
  return {};
}

Result<> TlsMaterial::read_lists(const std::string& file, bool required) {
  if (file.empty()) return {};
  PH_TRY(read_revocation_lists(file, revoked_));
  const mbedtls_x509_crl* list = revoked_.get();
  for (size_t before = lists_.size(); before > 0; --before) list = list->next;
  add_revoked(list, revocations_.certificates);
  for (; list; list = list->next) {
    lists_.push_back({file, to_seconds(list->this_update), to_seconds(list->next_update)});
    if (required) required_issuers_.insert(fnv1a(mbed::view(list->issuer_raw)));
    if (mbedtls_x509_time_is_past(&list->next_update))
      log_warn("revocation_list_expired", {{"file", file}, {"effect", "certificates are refused"}});
  }
  return {};
}

/// mbedTLS refuses all peers once a list has expired. Nobody has chosen that for a list that no setting names, so only
/// its serial numbers are used, in note(). For the same reason, an unreadable one does not prevent a start.
void TlsMaterial::read_list_beside(const std::string& file) {
  mbed::RevocationLists lists;
  if (read_revocation_lists(file, lists))
    add_revoked(lists.get(), revocations_.certificates);
  else if (std::string fault = list_fault(file); !fault.empty())
    revocations_.unreadable_lists.push_back(std::move(fault));
}

/// Appends the intermediate certificates that only the file of the authorities has, as OpenSSL does.
void TlsMaterial::complete_chain() {
  mbedtls_x509_crt* last = own_.get();
  for (int depth = 0; depth < MBEDTLS_X509_MAX_INTERMEDIATE_CA; ++depth) {
    while (last->next) last = last->next;
    const mbedtls_x509_crt* issuer = authorities_.get();
    while (issuer && mbed::view(issuer->subject_raw) != mbed::view(last->issuer_raw)) issuer = issuer->next;
    if (!issuer || is_root(*issuer) || mbedtls_x509_crt_parse_der(own_.get(), issuer->raw.p, issuer->raw.len) != 0)
      return;
  }
}

Result<> TlsMaterial::configure(mbedtls_ssl_config* config, const TlsOptions& options, bool server) {
  int code = mbedtls_ssl_config_defaults(config, server ? MBEDTLS_SSL_IS_SERVER : MBEDTLS_SSL_IS_CLIENT,
                                         MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT);
  if (code != 0) return fail(tls_errors::unsupported, mbed::reason(code));
  mbedtls_ssl_conf_rng(config, mbedtls_ctr_drbg_random, generator_.get());
  mbed::set_versions(config, options.tls13_only);
  mbedtls_ssl_conf_ciphersuites(config, suites_.data());
  mbed::set_groups(config);
  mbed::export_secrets(config);
  mbedtls_x509_crl* revoked = lists_.empty() ? nullptr : revoked_.get();
  if (has_ca_) mbedtls_ssl_conf_ca_chain(config, authorities_.get(), revoked);
  if (has_certificate_) {
    code = mbedtls_ssl_conf_own_cert(config, own_.get(), key_.get());
    if (code != 0) return fail(tls_errors::unsupported, mbed::reason(code));
  }
  int verify = MBEDTLS_SSL_VERIFY_REQUIRED;
  if (server && options.peer == PeerCertificate::optional) verify = MBEDTLS_SSL_VERIFY_OPTIONAL;
  if (server && options.peer == PeerCertificate::none) verify = MBEDTLS_SSL_VERIFY_NONE;
  mbedtls_ssl_conf_authmode(config, verify);
  if (!server && options.resumes) mbed::accept_tickets(config);
  if (!server && !options.alpn.empty()) {
    alpn_ = options.alpn;
    alpn_list_[0] = alpn_.c_str();
    code = mbedtls_ssl_conf_alpn_protocols(config, alpn_list_.data());
    if (code != 0) return fail(tls_errors::unsupported, mbed::reason(code));
  }
  if (!server) return {};
  if (psk_) {
    mbedtls_ssl_conf_psk_cb(config, &TlsSession::find_psk, const_cast<TlsMaterial*>(this));
    mbed::forbid_tickets(config);
    return {};
  }
  code = tickets_.setup(generator_);
  if (code != 0) return fail(tls_errors::unsupported, mbed::reason(code));
  mbedtls_ssl_conf_session_tickets_cb(config, &TlsSession::write_ticket, &TlsSession::read_ticket, &tickets_);
  return {};
}

void TlsMaterial::apply_clock_floor(const mbedtls_x509_crt& certificate, uint32_t& flags) const {
  if (fleet_.ignores_dates) flags &= ~kDateFaults;
  if (fleet_.ignores_start) flags &= ~uint32_t{MBEDTLS_X509_BADCERT_FUTURE | MBEDTLS_X509_BADCRL_FUTURE};
  if (!fleet_.doubts_clock || !has_certificate_ || !mbedtls_x509_time_is_future(&own_.get()->valid_from)) return;
  const auto floor = to_seconds(own_.get()->valid_from);
  flags &= ~uint32_t{MBEDTLS_X509_BADCERT_FUTURE | MBEDTLS_X509_BADCRL_FUTURE};
  if (to_seconds(certificate.valid_to) < floor) flags |= MBEDTLS_X509_BADCERT_EXPIRED;
  for (const mbedtls_x509_crl* list = revoked_.get(); list && list->raw.p; list = list->next)
    if (covers(*list, certificate) && to_seconds(list->next_update) < floor) flags |= MBEDTLS_X509_BADCRL_EXPIRED;
}

/// The key that proves the time could also sign a gateway's certificate with any date, so these need no permission.
bool TlsMaterial::takes_proven_time(const TlsPeer& peer) const {
  const auto anchor = anchors_.find(peer.anchor);
  return fleet_.trust && anchor != anchors_.end() && (fleet_.doubts_clock || !anchor->second.empty());
}

void TlsMaterial::apply_proven_time(const mbedtls_x509_crt& certificate, const TlsPeer& peer, uint32_t& flags) const {
  if ((flags & kDateFaults) == 0 || !takes_proven_time(peer)) return;
  auto from = to_seconds(certificate.valid_from);
  for (const mbedtls_x509_crl* list = revoked_.get(); list && list->raw.p; list = list->next)
    if (covers(*list, certificate)) from = std::max(from, to_seconds(list->this_update));
  if (const auto now = fleet_.trust->time(); now && from <= *now && *now <= verified_until(certificate))
    flags &= ~kDateFaults;
  else
    ++fleet_.trust->date_refusals;
}

bool TlsMaterial::revokes(const TlsPeer& peer) const {
  return fleet_.trust && !fleet_.receives_links && fleet_.trust->is_revoked(peer.key);
}

std::chrono::sys_seconds TlsMaterial::verified_until(const mbedtls_x509_crt& certificate) const {
  auto until = to_seconds(certificate.valid_to);
  for (const mbedtls_x509_crl* list = revoked_.get(); list && list->raw.p; list = list->next)
    if (covers(*list, certificate)) until = std::min(until, to_seconds(list->next_update));
  return until;
}

void TlsMaterial::note(const mbedtls_x509_crt& certificate, int depth, TlsPeer& peer, uint32_t& flags) const {
  if (peer.certificates.empty()) peer.anchor = anchor_hash(certificate);
  peer.certificates.push_back(serial_hash(certificate.issuer_raw, certificate.serial));
  if (revocations_.certificates.contains(peer.certificates.back())) flags |= MBEDTLS_X509_BADCERT_REVOKED;
  peer.valid_until = std::min(peer.valid_until, to_seconds(certificate.valid_to));
  if (depth > 0) return;
  peer.role = mbed::role(&certificate);
  if (const auto issuer = anchors_.find(peer.anchor); issuer != anchors_.end() && !issuer->second.empty()) {
    peer.role = port::CertificateRole::edge;
    peer.key = key_fingerprint(mbed::view(certificate.pk_raw));
    if (!mask_matches(issuer->second, mbed::subject_part(&certificate, mbed::kCommonName)))
      flags |= MBEDTLS_X509_BADCERT_NOT_TRUSTED;
  } else if (is_of_fleet(certificate)) {
    peer.key = key_fingerprint(mbed::view(certificate.pk_raw));
  }
  if (revokes(peer)) flags |= MBEDTLS_X509_BADCERT_REVOKED;
  peer.issuer = fnv1a(mbed::view(certificate.issuer_raw));
  if (!required_issuers_.empty() && !required_issuers_.contains(peer.issuer) && flags == 0)
    flags |= MBEDTLS_X509_BADCERT_OTHER;
}

const char* TlsMaterial::refusal_of(const TlsPeer& peer, int suite, const security::PskKeys::value_type* psk) const {
  if (!std::ranges::count(suites_, suite) || (tls13_only_ && !peer.tls13))
    return "the cipher is not permitted any more";
  if (psk) {
    const bool same = psk_ && psk_->contains(psk->first) && psk_->at(psk->first) == psk->second;
    return same ? nullptr : "the pre-shared key was removed or changed";
  }
  if (peer.certificates.empty())
    return requires_certificates_ || !has_certificate_ ? "the peer has no certificate or key" : nullptr;
  if (lists_as_revoked(peer)) return "the peer's certificate is revoked";
  if (!trusts_authority_of(peer)) return "the peer's CA is not trusted any more";
  return has_expired(peer) ? "the peer's certificate has expired" : nullptr;
}

std::string TlsMaterial::mismatch_with(ByteView client_hello) const {
  ServerOffer offer{.suites = suites_, .tls13_only = tls13_only_};
  if (has_certificate_)
    offer.key = mbedtls_pk_can_do(key_.get(), MBEDTLS_PK_RSA) != 0 ? ServerOffer::Key::rsa : ServerOffer::Key::elliptic;
  return hello_mismatch(client_hello, offer);
}

bool TlsMaterial::lists_as_revoked(const TlsPeer& peer) const {
  return std::ranges::any_of(peer.certificates,
                             [&](uint64_t hash) { return revocations_.certificates.contains(hash); });
}

bool TlsMaterial::trusts_authority_of(const TlsPeer& peer) const {
  return anchors_.contains(peer.anchor) && (required_issuers_.empty() || required_issuers_.contains(peer.issuer));
}

bool TlsMaterial::has_expired(const TlsPeer& peer) const {
  auto now = std::chrono::floor<std::chrono::seconds>(wall_now());
  if (takes_proven_time(peer)) now = std::min(now, fleet_.trust->time().value_or(now));
  return peer.valid_until < now && !fleet_.ignores_dates;
}

std::vector<ExpiringList> TlsMaterial::expiring_lists(WallTime now) const {
  std::vector<ExpiringList> out;
  for (const ListTimes& list : lists_)
    if (list.until - std::chrono::floor<std::chrono::seconds>(now) <=
        std::min<std::chrono::seconds>(
            kExpiryNotice, std::max<std::chrono::seconds>((list.until - list.from) / 3, std::chrono::days(1))))
      out.push_back({list.file, list.until});
  return out;
}

std::vector<ExpiringAuthority> TlsMaterial::expiring_authorities(WallTime now) const {
  std::vector<ExpiringAuthority> out;
  for (const auto& [anchor, ca] : authority_times_)
    if (ca.until - std::chrono::floor<std::chrono::seconds>(now) <=
        std::min<std::chrono::seconds>(kAuthorityNotice, (ca.until - ca.from) / 3))
      out.push_back({ca.file, ca.name, ca.until});
  return out;
}

}  // namespace ph::io

// --- TlsContext

namespace ph::port {

TlsContext::TlsContext(io::TlsOptions options) : options_(std::move(options)) {}
TlsContext::~TlsContext() = default;

Result<std::shared_ptr<TlsContext>> TlsContext::load(io::TlsOptions options) {
  auto context = std::make_shared<TlsContext>(std::move(options));
  PH_TRY(context->reload());
  return context;
}

Result<> TlsContext::reload() {
  io::TlsOptions now = options();
  PH_ASSIGN(auto fresh, read(now));
  use(std::move(now), std::move(fresh));
  return {};
}

Result<std::shared_ptr<const io::TlsMaterial>> TlsContext::read(const io::TlsOptions& options) {
  return io::TlsMaterial::load(options);
}

void TlsContext::use(io::TlsOptions options, std::shared_ptr<const io::TlsMaterial> material) {
  std::lock_guard lock(mutex_);
  options_ = std::move(options);
  material_ = std::move(material);
}

io::TlsOptions TlsContext::options() const {
  std::lock_guard lock(mutex_);
  return options_;
}

std::optional<WallTime> TlsContext::expires() const {
  return material()->expires();
}

std::vector<io::ExpiringList> TlsContext::expiring_lists(WallTime now) const {
  return material()->expiring_lists(now);
}

std::vector<io::ExpiringAuthority> TlsContext::expiring_authorities(WallTime now) const {
  return material()->expiring_authorities(now);
}

std::vector<std::string> TlsContext::unreadable_lists() const {
  return material()->unreadable_lists();
}

bool TlsContext::trusts_issuer() const {
  return material()->trusts_issuer();
}

std::shared_ptr<const io::TlsMaterial> TlsContext::material() const {
  std::lock_guard lock(mutex_);
  return material_;
}

}  // namespace ph::port
