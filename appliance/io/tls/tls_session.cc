#include "io/tls/tls_session.h"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "io/clock.h"

namespace ph::io {
namespace {

/// A bundle of an honest peer may repeat its certificate, or add a cross-signed authority.
constexpr int kUnusedCertificatesMax = 2;
constexpr uint8_t kCertificateRequired = 116;  // alert of RFC 8446 6.2
/// Result of mbedtls_ssl_get_verify_result() if no verification has run.
constexpr uint32_t kNotVerified = 0xFFFFFFFF;

/// The session whose handshake runs on this thread. The callbacks for tickets have no argument for it.
thread_local TlsSession* handshaking = nullptr;

/// Returns false if the bytes cannot begin a record of TLS (RFC 8446 5.1): its type, then the version 3.x.
bool begins_record(ByteView bytes) {
  return bytes[0] >= 20 && bytes[0] <= 24 && (bytes.size() < 2 || bytes[1] == 3);
}

std::string verify_failure(uint32_t flags, const std::string& expected_name) {
  if (flags & MBEDTLS_X509_BADCERT_MISSING) return "the peer showed no certificate";
  if (flags & MBEDTLS_X509_BADCERT_EXPIRED) return "the peer's certificate has expired";
  if (flags & MBEDTLS_X509_BADCERT_FUTURE) return "the peer's certificate is not valid yet (check both clocks)";
  if (flags & MBEDTLS_X509_BADCERT_REVOKED) return "the peer's certificate is revoked";
  if (flags & MBEDTLS_X509_BADCRL_EXPIRED) return "the revocation list of the peer's CA has expired";
  if (flags & MBEDTLS_X509_BADCRL_FUTURE) return "the revocation list of the peer's CA is not valid yet";
  if (flags & MBEDTLS_X509_BADCERT_OTHER) return "the listener has no revocation list of the peer's CA";
  if (flags & MBEDTLS_X509_BADCERT_NOT_TRUSTED) return "the peer's certificate was issued by a different CA";
  if (flags & MBEDTLS_X509_BADCERT_CN_MISMATCH) return "the peer's certificate is not for \"" + expected_name + "\"";
  char text[256];
  if (mbedtls_x509_crt_verify_info(text, sizeof text, "", flags) <= 0)
    return "the peer's certificate is not acceptable";
  std::string all = text;
  std::ranges::replace(all, '\n', ' ');
  return "the peer's certificate is not acceptable: " + all;
}

uint8_t certificate_alert(uint32_t flags) {
  if (flags == kNotVerified) return MBEDTLS_SSL_ALERT_MSG_BAD_CERT;
  if (flags & MBEDTLS_X509_BADCERT_MISSING) return kCertificateRequired;
  if (flags & MBEDTLS_X509_BADCERT_EXPIRED) return MBEDTLS_SSL_ALERT_MSG_CERT_EXPIRED;
  if (flags & MBEDTLS_X509_BADCERT_REVOKED) return MBEDTLS_SSL_ALERT_MSG_CERT_REVOKED;
  if (flags & MBEDTLS_X509_BADCERT_NOT_TRUSTED) return MBEDTLS_SSL_ALERT_MSG_UNKNOWN_CA;
  return MBEDTLS_SSL_ALERT_MSG_BAD_CERT;
}

/// Replaces `output` by the alert with which a server of TLS 1.3 refuses a client's certificate. mbedTLS encrypts its
/// own alert with the handshake key, although the client reads with the application key after the server's Finished.
/// Requires that no record with the application key has been sent. Does nothing if TlsRecords lacks the cipher.
void replace_alert_13(const mbedtls_ssl_context* ssl, const mbed::Secrets& secrets, int code, std::string& output) {
  const uint32_t flags =
      code == MBEDTLS_ERR_SSL_NO_CLIENT_CERTIFICATE ? MBEDTLS_X509_BADCERT_MISSING : mbedtls_ssl_get_verify_result(ssl);
  const auto records = TlsRecords::make({.suite = mbed::negotiated_suite(ssl), .tls13 = true, .server = true}, secrets);
  char record[2 + TlsRecords::kOverheadMax];
  if (records) output.assign(record, records->seal_alert(certificate_alert(flags), record));
}

/// Returns the description of the fatal alert without encryption at the end of `input`, if there is one.
std::optional<uint8_t> plain_alert(ByteView input) {
  constexpr ByteView kHead{"\x15\3\3\0\2\2", 6};  // alert, TLS 1.2, two bytes, fatal
  if (input.empty() || !input.substr(0, input.size() - 1).ends_with(kHead)) return std::nullopt;
  return static_cast<uint8_t>(input.back());
}

/// RFC 8446 6.2, in the words of verify_failure.
std::string alert_meaning(int description) {
  switch (description) {
    case MBEDTLS_SSL_ALERT_MSG_HANDSHAKE_FAILURE:
      return "no common version, cipher or curve, or a certificate is missing";
    case MBEDTLS_SSL_ALERT_MSG_NO_CERT:
    case kCertificateRequired:
      return "it wants a certificate of ours";
    case MBEDTLS_SSL_ALERT_MSG_BAD_CERT:
    case MBEDTLS_SSL_ALERT_MSG_UNSUPPORTED_CERT:
    case MBEDTLS_SSL_ALERT_MSG_CERT_UNKNOWN:
      return "our certificate is not acceptable";
    case MBEDTLS_SSL_ALERT_MSG_CERT_REVOKED:
      return "our certificate is revoked";
    case MBEDTLS_SSL_ALERT_MSG_CERT_EXPIRED:
      return "our certificate has expired";
    case MBEDTLS_SSL_ALERT_MSG_UNKNOWN_CA:
      return "our certificate was issued by a different CA";
    case MBEDTLS_SSL_ALERT_MSG_PROTOCOL_VERSION:
      return "no common TLS version";
    case MBEDTLS_SSL_ALERT_MSG_BAD_RECORD_MAC:
      return "a record is not authentic";
    case MBEDTLS_SSL_ALERT_MSG_RECORD_OVERFLOW:
      return "a record is too long";
    case MBEDTLS_SSL_ALERT_MSG_UNEXPECTED_MESSAGE:
      return "an unexpected TLS message";
    default:
      return "alert " + std::to_string(description);
  }
}

}  // namespace

TlsSession::TlsSession(std::shared_ptr<const TlsMaterial> material, int descriptor)
    : material_(std::move(material)), library_(std::make_unique<Library>()), descriptor_(descriptor) {
  peer_.resumable_until = std::chrono::floor<std::chrono::seconds>(wall_now()) + kResumableFor;
}

Result<std::unique_ptr<TlsSession>> TlsSession::make(std::shared_ptr<const TlsMaterial> material, bool server,
                                                     const std::string& server_name, int descriptor) {
  if (server && !material->has_certificate() && !material->psk())
    return fail(port::net_errors::tls, "a TLS server needs a certificate");
  if (!server && !material->verifies_peers())
    return fail(port::net_errors::tls, "a TLS client needs a CA to verify its server");
  auto session = std::make_unique<TlsSession>(material, descriptor);
  mbedtls_ssl_context* context = session->ssl();
  int code = mbedtls_ssl_setup(context, material->config(server));
  if (code != 0) return fail(port::net_errors::tls, mbed::reason(code));
  session->library_->server = server;
  mbedtls_ssl_set_bio(context, session.get(), &TlsSession::send, &TlsSession::receive, nullptr);
  mbedtls_ssl_set_verify(context, &TlsSession::check_certificate, session.get());
  if (!server) PH_TRY(session->expect_server(server_name));
  return session;
}

Result<> TlsSession::expect_server(const std::string& server_name) {
  library_->expected_name = server_name;
  const auto address = mbed::address_bytes(server_name);
  // An address is not sent as server name (RFC 6066 3). The name check is our own, because 2.28 supports only DNS
  // names.
  int code = mbedtls_ssl_set_hostname(ssl(), address ? nullptr : server_name.c_str());
  if (code != 0) return fail(port::net_errors::tls, "\"" + server_name + "\": " + mbed::reason(code));
  if (address) library_->expected_address = *address;
  return {};
}

/// Called during a handshake with the identity that the client sent. The identity is not proven before establish().
int TlsSession::find_psk(void* material, mbedtls_ssl_context* ssl, const unsigned char* identity, size_t size) {
  auto& self = *handshaking;
  const security::PskKeys& keys = *static_cast<const TlsMaterial*>(material)->psk();
  const auto found = keys.find(ByteView(reinterpret_cast<const char*>(identity), size));
  self.library_->unknown_identity = found == keys.end();
  if (found == keys.end()) return MBEDTLS_ERR_SSL_UNKNOWN_IDENTITY;
  self.psk_identity_ = found->first;
  return mbedtls_ssl_set_hs_psk(ssl, reinterpret_cast<const unsigned char*>(found->second.data()),
                                found->second.size());
}

int TlsSession::check_certificate(void* session, mbedtls_x509_crt* certificate, int depth, uint32_t* flags) {
  auto& self = *static_cast<TlsSession*>(session);
  self.material_->apply_clock_floor(*certificate, *flags);
  if (depth == 0 && !self.library_->expected_address.empty() &&
      !mbed::names_address(certificate, self.library_->expected_address))
    *flags |= MBEDTLS_X509_BADCERT_CN_MISMATCH;
  TlsPeer& peer = self.peer_;
  self.material_->note(*certificate, depth, peer, *flags);
  self.material_->apply_proven_time(*certificate, peer, *flags);
  peer.resumable_until = std::min(peer.resumable_until, self.material_->verified_until(*certificate));
  self.library_->path_length = std::max(self.library_->path_length, depth + 1);
  if (*flags != 0) self.suspect_chain_ = true;
  if (depth == 0) {
    int sent = 0;
    for (const mbedtls_x509_crt* each = certificate; each; each = each->next) ++sent;
    if (sent > self.library_->path_length + kUnusedCertificatesMax) self.suspect_chain_ = true;
    peer.names = {
        mbed::subject_part(certificate, mbed::kCommonName), mbed::alternative_name(certificate, mbed::kNameDns),
        mbed::alternative_name(certificate, mbed::kNameEmail), mbed::alternative_name(certificate, mbed::kNameUri)};
    self.library_->has_certificate = true;
    if (*flags == 0) mbed::add_generator_table(certificate, self.library_->server);
  }
  return 0;
}

// --- resumption

void TlsSession::resume_with(const std::string& address) {
  if (!material_->saved_sessions()) return;
  library_->save_as = library_->expected_name + " " + address;
  const auto saved = material_->saved_sessions()->take(library_->save_as);
  if (saved && mbedtls_ssl_set_session(ssl(), saved->session.get()) == 0) library_->offered = saved->peer;
}

void TlsSession::save_session() {
  auto entry = std::make_unique<SavedTlsSessions::Entry>();
  entry->server = library_->save_as;
  entry->peer = peer_;
  if (mbedtls_ssl_get_session(ssl(), entry->session.get()) == 0) material_->saved_sessions()->save(std::move(entry));
}

/// Passes the first record after a handshake of TLS 1.3 to mbedTLS, which has the secret for its ticket.
void TlsSession::receive_ticket(ByteView record) {
  input_ = record;
  unsigned char none = 0;
  int code = mbedtls_ssl_read(ssl(), &none, 1);
  if (code == MBEDTLS_ERR_SSL_WANT_READ) code = mbedtls_ssl_read(ssl(), &none, 1);  // the first call only decrypts
  input_ = {};
  if (mbed::is_retry(code)) save_session();
}

int TlsSession::write_ticket(void* tickets, const mbedtls_ssl_session* session, unsigned char* begin,
                             const unsigned char* end, size_t* size, uint32_t* lifetime) {
  *lifetime = kResumableFor.count();
  TlsSession& self = *handshaking;
  if (!self.identify_peer()) return MBEDTLS_ERR_X509_CERT_VERIFY_FAILED;
  *size = static_cast<TlsTickets*>(tickets)->write(session, self.peer_, {begin, static_cast<size_t>(end - begin)});
  return *size > 0 ? 0 : MBEDTLS_ERR_SSL_BUFFER_TOO_SMALL;
}

int TlsSession::read_ticket(void* tickets, mbedtls_ssl_session* session, unsigned char* ticket, size_t size) {
  Library& library = *handshaking->library_;
  const ByteView bytes(reinterpret_cast<const char*>(ticket), size);
  // With two tickets, a client could prove the secret of its own one and get the name in a copied one.
  if (library.offered && bytes != library.ticket) return MBEDTLS_ERR_SSL_INVALID_MAC;
  auto peer = static_cast<TlsTickets*>(tickets)->read(bytes, mbed::is_tls13(library.ssl.get()), session);
  if (!peer) return MBEDTLS_ERR_SSL_INVALID_MAC;
  library.offered = std::move(peer);
  library.ticket = bytes;
  return 0;
}

/// Completes peer_ after the peer's Finished message. Returns false if the peer is refused.
bool TlsSession::identify_peer() {
  peer_.tls13 = mbed::is_tls13(ssl());
  resumed_ = library_->offered && !library_->handshake.full;
  if (resumed_) {
    peer_ = *library_->offered;
    return peer_.tls13 == mbed::is_tls13(ssl());
  }
  // With PeerCertificate::optional, mbedTLS also completes a handshake with an invalid certificate.
  return !library_->has_certificate || mbedtls_ssl_get_verify_result(ssl()) == 0;
}

// --- input and output

/// Collects the output of mbedTLS, so that a flight of the handshake needs one system call.
int TlsSession::send(void* session, const unsigned char* bytes, size_t size) {
  auto& self = *static_cast<TlsSession*>(session);
  // Beside records_, mbedTLS would use a nonce twice. The limit ends a peer that causes alerts and does not read them.
  if (self.records_ || self.unsent_.size() > kTlsWriteMax) return MBEDTLS_ERR_SSL_INTERNAL_ERROR;
  const ByteView record(reinterpret_cast<const char*>(bytes), size);
  if (self.library_->server && record.starts_with(static_cast<char>(MBEDTLS_SSL_MSG_HANDSHAKE))) {
    self.library_->joiner.forget_hello();  // it is answered, so it is not the cause of a failure
    const int content_max = std::max(mbedtls_ssl_get_max_out_record_payload(self.ssl()), 0);
    split_handshake(record, static_cast<size_t>(content_max), self.unsent_);
  } else {
    self.unsent_.append(record);
  }
  return static_cast<int>(size);
}

/// Sends unsent_ and then `ciphertext`. Keeps the bytes that the kernel does not take.
TlsSession::Outcome TlsSession::transmit(ByteView ciphertext) {
  if (!unsent_.empty()) ciphertext = unsent_.append(ciphertext);
  if (ciphertext.empty()) return Outcome::ok;
  const ssize_t result = ::send(descriptor_, ciphertext.data(), ciphertext.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  const int error = result < 0 ? errno : 0;
  const size_t sent = result < 0 ? 0 : static_cast<size_t>(result);
  sent_ += sent;
  std::string(ciphertext.substr(sent)).swap(unsent_);
  if (error == 0 || error == EAGAIN || error == EINTR) return unsent_.empty() ? Outcome::ok : Outcome::want_write;
  os_error_ = error;
  if (failure_.empty()) failure_ = std::strerror(error);
  return Outcome::failed;
}

int TlsSession::receive(void* session, unsigned char* into, size_t size) {
  auto& self = *static_cast<TlsSession*>(session);
  ByteView from = self.stash_.empty() ? self.input_ : ByteView(self.stash_);
  if (from.empty()) return self.input_ended_ ? 0 : MBEDTLS_ERR_SSL_WANT_READ;
  size_t n = std::min(size, from.size());
  std::memcpy(into, from.data(), n);
  if (self.stash_.empty())
    self.input_.remove_prefix(n);
  else
    self.stash_.erase(0, n);
  return static_cast<int>(n);
}

void TlsSession::feed(ByteView ciphertext) {
  if (!ciphertext.empty() && !std::exchange(begun_, true)) foreign_input_ = !begins_record(ciphertext);
  if (library_ && library_->server && library_->joiner.joins()) return library_->joiner.feed(ciphertext, stash_);
  input_ = ciphertext;
}

void TlsSession::stash() {
  stash_.append(input_);
  input_ = {};
}

TlsSession::Outcome TlsSession::outcome(int code) {
  if (code == MBEDTLS_ERR_SSL_WANT_READ) return Outcome::want_read;
  if (code >= 0) return Outcome::ok;
  failure_ = describe(code);
  if (code == MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY || code == MBEDTLS_ERR_SSL_CONN_EOF) return Outcome::closed;
  return Outcome::failed;
}

std::string TlsSession::describe(int code) const {
  if (os_error_ != 0) return std::strerror(os_error_);
  if (foreign_input_) return "the peer does not use TLS";
  if (code == MBEDTLS_ERR_SSL_CONN_EOF) return "the peer closed without saying why";
  if (code == MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY) return "the peer closed";
  if (code == MBEDTLS_ERR_SSL_FATAL_ALERT_MESSAGE)
    return "the peer refused: " + alert_meaning(mbed::alert_received(ssl()));
  if (std::string why = material_->mismatch_with(library_->joiner.client_hello()); !why.empty()) return why;
  if (library_->unknown_identity) return "the client's pre-shared key identity is not known";
  if (mbed::is_wrong_key(code) && !psk_identity_.empty())
    return "the client has another pre-shared key for \"" + psk_identity_ + "\"";
  if (code == MBEDTLS_ERR_SSL_NO_CLIENT_CERTIFICATE) return verify_failure(MBEDTLS_X509_BADCERT_MISSING, {});
  uint32_t flags = mbedtls_ssl_get_verify_result(ssl());
  if (flags != 0 && flags != kNotVerified) return verify_failure(flags, library_->expected_name);
  const int module_error = -(-code & 0x7F80);
  if (module_error == MBEDTLS_ERR_PK_UNKNOWN_PK_ALG || module_error == MBEDTLS_ERR_X509_UNKNOWN_SIG_ALG)
    return "the peer's certificate has an algorithm that mbedTLS cannot use, such as Ed25519";
  if (module_error == MBEDTLS_ERR_X509_INVALID_EXTENSIONS)
    return "a certificate of the peer has an extension that mbedTLS cannot check, such as critical name constraints";
  return mbed::reason(code);
}

TlsSession::Step TlsSession::compute(mbed::Arithmetic arithmetic) {
  const mbed::Secrets& secrets = library_->handshake.secrets;
  const bool sent_finished_13 = library_->server && secrets.server.size > 0 && unsent_.empty();
  const auto alert = sent_finished_13 ? plain_alert(stashed() ? ByteView(stash_) : input_) : std::nullopt;
  handshaking = this;
  const std::optional<int> result = mbed::handshake(ssl(), library_->handshake, arithmetic);
  handshaking = nullptr;
  if (!result) return Step::paused;
  int code = *result;
  if (code == 0 && !identify_peer()) {
    code = MBEDTLS_ERR_X509_CERT_VERIFY_FAILED;
    (void)mbedtls_ssl_send_alert_message(ssl(), MBEDTLS_SSL_ALERT_LEVEL_FATAL, MBEDTLS_SSL_ALERT_MSG_BAD_CERT);
  }
  const Outcome reached = outcome(code);
  // A client of TLS 1.3 may refuse the server's certificate without encryption, which mbedTLS reports as a wrong MAC.
  if (alert && code == MBEDTLS_ERR_SSL_INVALID_MAC) failure_ = "the peer refused: " + alert_meaning(*alert);
  if (sent_finished_13 && mbed::is_certificate_error(code)) replace_alert_13(ssl(), secrets, code, unsent_);
  // Mbed TLS 2.28 only closes the connection. With an alert, a peer without TLS can report the cause.
  if (foreign_input_ && reached == Outcome::failed) unsent_.append({21, 3, 1, 0, 2, 2, 10});  // unexpected_message
  // The ticket of TLS 1.3 stays in unsent_ until the first write. If it went now, a client that sends its data and
  // closes would reset the connection, and the data would be lost.
  library_->keeps_output = sent_finished_13 && reached == Outcome::ok;
  library_->computed = reached;
  return reached == Outcome::failed || suspect_chain_ ? Step::suspect : Step::computed;
}

TlsSession::Outcome TlsSession::handshake() {
  const Outcome reached = library_->computed;
  const Outcome sent = library_->keeps_output ? Outcome::ok : transmit();
  if (sent != Outcome::ok && (reached == Outcome::ok || reached == Outcome::want_read)) return sent;
  if (reached == Outcome::ok) establish();
  return reached;
}

void TlsSession::establish() {
  const mbed::Established connection = mbed::established(ssl(), library_->server);
  // In TLS 1.3, mbedTLS may look an identity up and then continue with the certificate, without a proof of the key.
  if (connection.tls13 ? library_->handshake.full : !connection.suite.contains("-PSK-")) psk_identity_.clear();
  library_->unknown_identity = false;
  stash_.shrink_to_fit();
  suite_ = mbedtls_ssl_get_ciphersuite_id(mbedtls_ssl_get_ciphersuite(ssl()));
  const bool saves = !library_->save_as.empty();
  if (saves && !peer_.tls13) save_session();
  records_ = TlsRecords::make(connection, library_->handshake.secrets);
  if (records_ && !(saves && peer_.tls13)) library_.reset();
}

const char* TlsSession::refusal_by(const port::TlsContext& context) const {
  const auto present = context.material();
  if (present->revokes(peer_)) return "the key of the gateway is revoked";
  if (present == material_) return nullptr;
  return present->refusal_of(peer_, suite_, psk_identity_.empty() ? nullptr : &*material_->psk()->find(psk_identity_));
}

TlsSession::Outcome TlsSession::read(char* into, size_t size, size_t& got) {
  PH_ASSERT(stash_.size() + input_.size() + 2 * kTlsRecordMax <= size, "the plaintext of all input fits");
  if (records_) return read_records(into, got);
  int code = 0;
  got = 0;
  do {
    code = mbedtls_ssl_read(ssl(), reinterpret_cast<unsigned char*>(into + got), size - got);
    if (code > 0) got += static_cast<size_t>(code);
  } while (code > 0 || mbed::is_retry(code));
  const Outcome reached = outcome(code == 0 ? MBEDTLS_ERR_SSL_CONN_EOF : code);
  (void)transmit();  // alerts
  return reached;
}

TlsSession::Outcome TlsSession::read_records(char* into, size_t& got) {
  const TlsRecords::Input input = records_->read(stashed() ? ByteView(stash_) : std::exchange(input_, {}), into);
  if (stashed()) std::string().swap(stash_);
  got = input.size;
  if (library_ && !input.ticket.empty()) receive_ticket(input.ticket);
  if (got > 0 || !input.ticket.empty()) library_.reset();
  if (input.renegotiation && unsent_.empty()) send_alert(MBEDTLS_SSL_ALERT_MSG_NO_RENEGOTIATION);
  if (!input.end) return outcome(input_ended_ ? MBEDTLS_ERR_SSL_CONN_EOF : MBEDTLS_ERR_SSL_WANT_READ);
  if (input.end->alert == MBEDTLS_SSL_ALERT_MSG_CLOSE_NOTIFY) return outcome(MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY);
  failure_ = (input.end->received ? "the peer refused: " : "invalid input: ") + alert_meaning(input.end->alert);
  if (!input.end->received) send_alert(input.end->alert);
  return Outcome::failed;
}

bool TlsSession::is_alert(ByteView bytes) {
  if (records_) return records_->is_alert(bytes);
  return bytes.size() > TlsRecords::kHeadBytes && bytes[0] == MBEDTLS_SSL_MSG_ALERT && bytes[3] == 0 &&
         static_cast<uint8_t>(bytes[4]) == bytes.size() - TlsRecords::kHeadBytes;
}

TlsSession::Outcome TlsSession::write(ByteView bytes, char* scratch, size_t& taken) {
  size_t sealed = 0;
  if (writing_ == 0 && records_) {
    const size_t each = records_->content_max();
    writing_ = std::min(bytes.size(), kTlsWriteMax / each * each);
    for (size_t at = 0; at < writing_; at += each) sealed += records_->seal(bytes.substr(at, each), scratch + sealed);
  } else if (writing_ == 0) {
    const int code = mbedtls_ssl_write(ssl(), reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size());
    if (code < 0) return outcome(code);
    writing_ = static_cast<size_t>(code);
  }
  const Outcome sent = transmit({scratch, sealed});
  taken = sent == Outcome::ok ? std::exchange(writing_, 0) : 0;
  return sent;
}

void TlsSession::send_alert(uint8_t alert) {
  char record[2 + TlsRecords::kOverheadMax];
  (void)transmit({record, records_->seal_alert(alert, record)});
}

void TlsSession::close_notify() {
  if (records_) return send_alert(MBEDTLS_SSL_ALERT_MSG_CLOSE_NOTIFY);
  (void)mbedtls_ssl_close_notify(ssl());
  (void)transmit();
}

}  // namespace ph::io
