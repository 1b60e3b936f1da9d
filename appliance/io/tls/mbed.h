// Differences between mbedTLS 2.28 and 3.6, and owners for its objects. Private to this room; the only file with
// version checks.
#pragma once

#include <mbedtls/ctr_drbg.h>
#include <mbedtls/entropy.h>
#include <mbedtls/gcm.h>
#include <mbedtls/pk.h>
#include <mbedtls/platform_util.h>
#include <mbedtls/ssl.h>
#include <mbedtls/ssl_ticket.h>
#include <mbedtls/version.h>
#include <mbedtls/x509_crl.h>
#include <mbedtls/x509_crt.h>
#include <mbedtls/x509_csr.h>

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "port/network.h"

#if MBEDTLS_VERSION_NUMBER < 0x021C0000
#error "mbedTLS 2.28 or newer is needed"
#endif
#if !defined(MBEDTLS_THREADING_C)
#error "mbedTLS must be built with threads: workers share keys and the random generator"
#endif

namespace ph::io::mbed {

/// An mbedTLS object with init and free.
template <class T, void (*Init)(T*), void (*Free)(T*)>
class Owned {
 public:
  Owned() { Init(&object_); }
  ~Owned() { Free(&object_); }
  Owned(const Owned&) = delete;
  Owned& operator=(const Owned&) = delete;
  T* get() { return &object_; }
  const T* get() const { return &object_; }
  T* operator->() { return &object_; }
  const T* operator->() const { return &object_; }

 private:
  T object_;
};
using Certificates = Owned<mbedtls_x509_crt, mbedtls_x509_crt_init, mbedtls_x509_crt_free>;
using RevocationLists = Owned<mbedtls_x509_crl, mbedtls_x509_crl_init, mbedtls_x509_crl_free>;
using Request = Owned<mbedtls_x509_csr, mbedtls_x509_csr_init, mbedtls_x509_csr_free>;
using Key = Owned<mbedtls_pk_context, mbedtls_pk_init, mbedtls_pk_free>;
using Config = Owned<mbedtls_ssl_config, mbedtls_ssl_config_init, mbedtls_ssl_config_free>;
using Session = Owned<mbedtls_ssl_context, mbedtls_ssl_init, mbedtls_ssl_free>;
using SavedSession = Owned<mbedtls_ssl_session, mbedtls_ssl_session_init, mbedtls_ssl_session_free>;
using Gcm = Owned<mbedtls_gcm_context, mbedtls_gcm_init, mbedtls_gcm_free>;
using Tickets = Owned<mbedtls_ssl_ticket_context, mbedtls_ssl_ticket_init, mbedtls_ssl_ticket_free>;

/// The random generator for keys and handshakes. Shared by threads: mbedTLS locks it.
class Generator {
 public:
  Generator();
  Generator(const Generator&) = delete;
  Generator& operator=(const Generator&) = delete;
  mbedtls_ctr_drbg_context* get() { return drbg_.get(); }

 private:
  Owned<mbedtls_entropy_context, mbedtls_entropy_init, mbedtls_entropy_free> entropy_;
  Owned<mbedtls_ctr_drbg_context, mbedtls_ctr_drbg_init, mbedtls_ctr_drbg_free> drbg_;
};

/// Once a process, before anything else of mbedTLS; repeated calls cost nothing.
void initialize();
/// "X509 - Certificate verification failed, e.g. CRL, CA or signature check failed"
std::string reason(int code);

inline ByteView view(const mbedtls_x509_buf& part) {
  return {reinterpret_cast<const char*>(part.p), part.len};
}
/// Returns seconds, because the year 9999 is outside the range of WallTime.
inline std::chrono::sys_seconds to_seconds(const mbedtls_x509_time& t) {
  std::chrono::sys_days day = std::chrono::year(t.year) / t.mon / t.day;
  return day + std::chrono::hours(t.hour) + std::chrono::minutes(t.min) + std::chrono::seconds(t.sec);
}
/// Returns a serial number in lower-case hexadecimal, without the zero bytes at its beginning.
std::string serial_text(const mbedtls_x509_buf& serial);

/// Appends a certificate in DER. 0 or an mbedTLS code.
inline int parse_certificate(Certificates& into, ByteView der) {
  return mbedtls_x509_crt_parse_der(into.get(), reinterpret_cast<const unsigned char*>(der.data()), der.size());
}
/// Reads a key in DER. 0 or an mbedTLS code.
int parse_key(mbedtls_pk_context* key, ByteView der, Generator& generator);
/// Signs a digest of SHA-256. 0 or an mbedTLS code.
int sign_sha256(mbedtls_pk_context* key, ByteView digest, std::string& signature, Generator& generator);
/// 0 when `key` is the private key of `certificate`.
int check_pair(mbedtls_x509_crt* certificate, mbedtls_pk_context* key, Generator& generator);
/// Lets an elliptic key keep the tables with which it signs or verifies, if its certificate allows no key agreement.
/// Call warm_up() afterwards.
void keep_signing_tables(const mbedtls_x509_crt* certificate, mbedtls_pk_context* key);
/// Gives the P-256 key of a peer's certificate the table of the curve's generator, which mbedTLS 2.28 would compute for
/// each verification. If the certificate allows key agreement, only the key of a client is changed.
void add_generator_table(mbedtls_x509_crt* certificate, bool of_client);
/// Makes objects that threads will share read-only in use: the first use of an elliptic key fills tables in it.
void warm_up(mbedtls_pk_context* private_key, mbedtls_x509_crt* authorities, Generator& generator);

inline constexpr bool kHasTls13 =
#if defined(MBEDTLS_SSL_PROTO_TLS1_3)
    true;
#else
    false;
#endif
/// 1.2 up to the newest there is; `only_13` needs kHasTls13.
void set_versions(mbedtls_ssl_config* config, bool only_13);
/// Lets a client process the tickets of TLS 1.3, which follow the handshake.
void accept_tickets(mbedtls_ssl_config* config);
/// Writes a ticket without the client's certificate, which each resumption would parse again. Returns its size, or 0.
size_t write_ticket(Tickets& tickets, const mbedtls_ssl_session* session, std::span<unsigned char> into);
/// Disables resumption: a ticket does not contain the identity of the pre-shared key.
void forbid_tickets(mbedtls_ssl_config* config);
/// Returns all cipher suites in the library's order, with two changes. `aes_first`: AES-GCM with an ephemeral elliptic
/// key precedes the others, 128 bits before 256. `psk_first`: pre-shared keys precede even these, because a client that
/// offers them has a key, and would otherwise have no identity. `strict`: only those of RFC 9325, 4.2 and 4.3, and the
/// one for pre-shared keys with the same properties. Ends with 0.
std::vector<int> suites(bool aes_first, bool psk_first, bool strict);
/// Sets the groups for key exchange, the fastest one first. Omits the finite-field groups of TLS 1.3: with ffdhe8192,
/// one ClientHello of any peer would block the loop for more than a second. Refuses curves below 224 bits, also in
/// certificates.
void set_groups(mbedtls_ssl_config* config);

/// Key material, which is erased with the object.
struct Secret {
  Secret() = default;
  Secret(const Secret&) = default;
  Secret& operator=(const Secret&) = default;
  ~Secret() { mbedtls_platform_zeroize(bytes, sizeof bytes); }
  ByteView view() const { return {reinterpret_cast<const char*>(bytes), size}; }

  unsigned char bytes[2 * (32 + 12)] = {};  // two keys with their nonces
  size_t size = 0;
};
struct Secrets {
  Secret key_block;       // TLS 1.2
  Secret client, server;  // TLS 1.3: application traffic secrets
};
/// The results of a handshake that the library does not keep.
struct Handshake {
  Secrets secrets;
  bool full = false;  // the handshake has reached the server's certificate, which a resumption omits
};
/// Prepares a configuration for handshake().
void export_secrets(mbedtls_ssl_config* config);
/// The action of a handshake before steps that may use public keys.
enum class Arithmetic : uint8_t { run, pause };
/// Continues a handshake as far as the input allows. Returns 0 at its end, nullopt at a pause, or an mbedTLS code.
std::optional<int> handshake(mbedtls_ssl_context* ssl, Handshake& results, Arithmetic arithmetic);
bool is_tls13(const mbedtls_ssl_context* ssl);

/// The state of the record layer after a handshake.
struct Established {
  std::string_view suite;
  bool tls13 = false;
  bool server = false;
  size_t content_max = 0;
  uint64_t records_read = 0;  // with the present keys
  uint64_t records_written = 0;
};
Established established(const mbedtls_ssl_context* ssl, bool server);
/// Returns the cipher suite of a handshake that is past its ServerHello, complete or not.
std::string_view negotiated_suite(const mbedtls_ssl_context* ssl);

/// A return value of a read or handshake that means "call again".
bool is_retry(int code);
/// Returns true if a handshake with a pre-shared key fails with this code when the keys differ.
bool is_wrong_key(int code);
/// Returns true if a handshake fails with this code when the peer's certificate is missing, malformed or invalid.
bool is_certificate_error(int code);
/// The description byte of the fatal alert last received.
int alert_received(const mbedtls_ssl_context* ssl);

/// Attributes of a subject (RFC 5280, appendix A.1) as DER object ids.
inline constexpr ByteView kCommonName{"\x55\x04\x03", 3}, kOrganization{"\x55\x04\x0A", 3},
    kOrganizationalUnit{"\x55\x04\x0B", 3};
/// Returns the first value of an attribute of the subject; empty without one.
std::string subject_part(const mbedtls_x509_crt* certificate, ByteView attribute);
/// Returns the role that the subject names, see io/tls/pki.h.
port::CertificateRole role(const mbedtls_x509_crt* certificate);
/// Kinds of GeneralName, RFC 5280 4.2.1.6.
inline constexpr int kNameEmail = 1, kNameDns = 2, kNameUri = 6, kNameAddress = 7;
/// The first subject alternative name of a kind; empty without one.
std::string alternative_name(const mbedtls_x509_crt* certificate, int kind);
/// Returns all subject alternative names of a kind.
std::vector<std::string> alternative_names(const mbedtls_x509_crt* certificate, int kind);
/// Returns the 4 or 16 bytes of an IP address; nothing for a host name.
std::optional<std::string> address_bytes(const std::string& text);
/// Whether a subject alternative name of type iPAddress has these 4 or 16 bytes.
bool names_address(const mbedtls_x509_crt* certificate, ByteView address);

/// Sets a positive serial number of at most 20 bytes, big-endian. 0 or an mbedTLS code.
int set_serial(mbedtls_x509write_cert* certificate, ByteView serial);
/// Adds an extension, not critical, to a certificate request. 0 or an mbedTLS code.
int set_extension(mbedtls_x509write_csr* request, ByteView oid, ByteView value);

}  // namespace ph::io::mbed
