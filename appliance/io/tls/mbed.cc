#include "io/tls/mbed.h"

#include <arpa/inet.h>
#include <mbedtls/bignum.h>
#include <mbedtls/ecdsa.h>
#include <mbedtls/error.h>
#include <mbedtls/sha256.h>
#if MBEDTLS_VERSION_MAJOR >= 3
#include <psa/crypto.h>
#endif

#include <algorithm>
#include <array>
#include <cstdlib>
#include <mutex>
#include <string_view>
#include <tuple>

#include "base/coding.h"
#include "base/result.h"

#if MBEDTLS_VERSION_MAJOR >= 3
#define PH_MBED_FIELD(name) MBEDTLS_PRIVATE(name)
#else
#define PH_MBED_FIELD(name) name
#endif

namespace ph::io::mbed {
namespace {

/// Set during handshake(), because the callback of 2.28 has no argument for the connection.
thread_local Secrets* exported = nullptr;

#if MBEDTLS_VERSION_MAJOR >= 3
void on_secret(void*, mbedtls_ssl_key_export_type type, const unsigned char* secret, size_t size,
               const unsigned char* client_random, const unsigned char* server_random, mbedtls_tls_prf_types prf) {
  if (!exported || size > sizeof Secret::bytes) return;
  if (type == MBEDTLS_SSL_KEY_EXPORT_TLS12_MASTER_SECRET) {
    unsigned char seed[64];  // RFC 5246 6.3
    std::copy_n(client_random, 32, std::copy_n(server_random, 32, seed));
    Secret& block = exported->key_block;
    if (mbedtls_ssl_tls_prf(prf, secret, size, "key expansion", seed, sizeof seed, block.bytes, sizeof block.bytes) ==
        0)
      block.size = sizeof block.bytes;
  }
#if defined(MBEDTLS_SSL_PROTO_TLS1_3)
  const bool of_client = type == MBEDTLS_SSL_KEY_EXPORT_TLS1_3_CLIENT_APPLICATION_TRAFFIC_SECRET;
  if (!of_client && type != MBEDTLS_SSL_KEY_EXPORT_TLS1_3_SERVER_APPLICATION_TRAFFIC_SECRET) return;
  Secret& into = of_client ? exported->client : exported->server;
  into.size = size;
  std::copy_n(secret, size, into.bytes);
#endif
}
#else
int on_secret(void*, const unsigned char*, const unsigned char* block, size_t mac, size_t key, size_t iv) {
  if (!exported || mac != 0 || 2 * (key + iv) > sizeof Secret::bytes) return 0;
  exported->key_block.size = 2 * (key + iv);
  std::copy_n(block, exported->key_block.size, exported->key_block.bytes);
  return 0;
}

bool allows_key_agreement(const mbedtls_x509_crt* certificate) {
  return mbedtls_x509_crt_check_key_usage(certificate, MBEDTLS_X509_KU_KEY_AGREEMENT) == 0;
}

/// Changes the type of an elliptic key to ECDSA. A key of the general type is copied for each signature, without its
/// tables. Returns false if the key is unchanged.
bool convert_to_ecdsa(mbedtls_pk_context* key) {
  Key signing;
  if (mbedtls_pk_get_type(key) != MBEDTLS_PK_ECKEY ||
      mbedtls_pk_setup(signing.get(), mbedtls_pk_info_from_type(MBEDTLS_PK_ECDSA)) != 0 ||
      mbedtls_ecdsa_from_keypair(mbedtls_pk_ec(*signing.get()), mbedtls_pk_ec(*key)) != 0)
    return false;
  std::swap(*key, *signing.get());
  return true;
}

/// P-256 with the table of its generator, which the first multiplication computes.
struct PreparedP256 : Owned<mbedtls_ecp_group, mbedtls_ecp_group_init, mbedtls_ecp_group_free> {
  PreparedP256() {
    Owned<mbedtls_mpi, mbedtls_mpi_init, mbedtls_mpi_free> factor;
    Owned<mbedtls_ecp_point, mbedtls_ecp_point_init, mbedtls_ecp_point_free> product;
    if (mbedtls_ecp_group_load(get(), MBEDTLS_ECP_DP_SECP256R1) == 0 && mbedtls_mpi_lset(factor.get(), 2) == 0)
      (void)mbedtls_ecp_mul(get(), product.get(), factor.get(), &get()->G, nullptr, nullptr);
  }
};

/// Copies the table of the generator. If memory is short, `to` stays without one.
void copy_table(const mbedtls_ecp_group& from, mbedtls_ecp_group& to) {
  if (!from.T || to.T) return;
  to.T = static_cast<mbedtls_ecp_point*>(std::calloc(from.T_size, sizeof *to.T));  // mbedtls_ecp_group_free() frees it
  if (!to.T) return;
  to.T_size = from.T_size;
  bool copied = true;
  for (size_t i = 0; i < to.T_size; ++i) {
    mbedtls_ecp_point_init(&to.T[i]);
    copied = copied && mbedtls_ecp_copy(&to.T[i], &from.T[i]) == 0;
  }
  if (!copied) (void)mbedtls_ecp_group_load(&to, from.id);
}
#endif

}  // namespace

Generator::Generator() {
  initialize();
  int failed = mbedtls_ctr_drbg_seed(drbg_.get(), mbedtls_entropy_func, entropy_.get(), nullptr, 0);
  PH_ASSERT(failed == 0, "no entropy: keys would be guessable");
}

void initialize() {
#if MBEDTLS_VERSION_MAJOR >= 3
  static std::once_flag once;
  std::call_once(once, [] { PH_ASSERT(psa_crypto_init() == PSA_SUCCESS, "the TLS library does not start"); });
#endif
}

std::string reason(int code) {
  char text[160];
  mbedtls_strerror(code, text, sizeof text);
  return text;
}

std::string serial_text(const mbedtls_x509_buf& serial) {
  ByteView bytes = view(serial);
  while (bytes.size() > 1 && bytes[0] == 0) bytes.remove_prefix(1);
  return to_hex(bytes);
}

int parse_key(mbedtls_pk_context* key, ByteView der, [[maybe_unused]] Generator& generator) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(der.data());
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_pk_parse_key(key, bytes, der.size(), nullptr, 0, mbedtls_ctr_drbg_random, generator.get());
#else
  return mbedtls_pk_parse_key(key, bytes, der.size(), nullptr, 0);
#endif
}

int sign_sha256(mbedtls_pk_context* key, ByteView digest, std::string& signature, Generator& generator) {
  const auto* hash = reinterpret_cast<const unsigned char*>(digest.data());
  unsigned char out[MBEDTLS_PK_SIGNATURE_MAX_SIZE];
  size_t size = 0;
#if MBEDTLS_VERSION_MAJOR >= 3
  const int code = mbedtls_pk_sign(key, MBEDTLS_MD_SHA256, hash, digest.size(), out, sizeof out, &size,
                                   mbedtls_ctr_drbg_random, generator.get());
#else
  const int code = mbedtls_pk_sign(key, MBEDTLS_MD_SHA256, hash, digest.size(), out, &size, mbedtls_ctr_drbg_random,
                                   generator.get());
#endif
  signature.assign(reinterpret_cast<const char*>(out), size);
  return code;
}

int check_pair(mbedtls_x509_crt* certificate, mbedtls_pk_context* key, [[maybe_unused]] Generator& generator) {
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_pk_check_pair(&certificate->pk, key, mbedtls_ctr_drbg_random, generator.get());
#else
  return mbedtls_pk_check_pair(&certificate->pk, key);
#endif
}

void keep_signing_tables([[maybe_unused]] const mbedtls_x509_crt* certificate,
                         [[maybe_unused]] mbedtls_pk_context* key) {
#if MBEDTLS_VERSION_MAJOR < 3  // 3.6 has constant tables
  if (!allows_key_agreement(certificate)) convert_to_ecdsa(key);
#endif
}

void add_generator_table([[maybe_unused]] mbedtls_x509_crt* certificate, [[maybe_unused]] bool of_client) {
#if MBEDTLS_VERSION_MAJOR < 3
  mbedtls_pk_context* key = &certificate->pk;
  // The handshake does not check the curve of an ECDSA key, but set_groups() always allows P-256.
  if (mbedtls_pk_get_type(key) != MBEDTLS_PK_ECKEY || mbedtls_pk_ec(*key)->grp.id != MBEDTLS_ECP_DP_SECP256R1) return;
  static const PreparedP256 kCurve;
  if ((of_client || !allows_key_agreement(certificate)) && convert_to_ecdsa(key))
    copy_table(*kCurve.get(), mbedtls_pk_ec(*key)->grp);
#endif
}

void warm_up([[maybe_unused]] mbedtls_pk_context* private_key, [[maybe_unused]] mbedtls_x509_crt* authorities,
             [[maybe_unused]] Generator& generator) {
#if MBEDTLS_VERSION_MAJOR < 3
  std::array<unsigned char, 32> hash{1};
  if (private_key) {
    std::array<unsigned char, MBEDTLS_PK_SIGNATURE_MAX_SIZE> signature{};
    size_t size = 0;
    (void)mbedtls_pk_sign(private_key, MBEDTLS_MD_SHA256, hash.data(), hash.size(), signature.data(), &size,
                          mbedtls_ctr_drbg_random, generator.get());
  }
  // SEQUENCE { INTEGER 1, INTEGER 1 }: no valid signature, but one that is computed to the end.
  constexpr std::array<unsigned char, 8> kOneOne = {0x30, 6, 2, 1, 1, 2, 1, 1};
  for (mbedtls_x509_crt* ca = authorities; ca && ca->raw.p; ca = ca->next)
    (void)mbedtls_pk_verify(&ca->pk, MBEDTLS_MD_SHA256, hash.data(), hash.size(), kOneOne.data(), kOneOne.size());
#endif
}

void set_versions(mbedtls_ssl_config* config, [[maybe_unused]] bool only_13) {
#if MBEDTLS_VERSION_MAJOR >= 3
  mbedtls_ssl_conf_min_tls_version(config, only_13 ? MBEDTLS_SSL_VERSION_TLS1_3 : MBEDTLS_SSL_VERSION_TLS1_2);
#else
  mbedtls_ssl_conf_min_version(config, MBEDTLS_SSL_MAJOR_VERSION_3, MBEDTLS_SSL_MINOR_VERSION_3);
#endif
}

void accept_tickets([[maybe_unused]] mbedtls_ssl_config* config) {
#if MBEDTLS_VERSION_NUMBER >= 0x03060100 && defined(MBEDTLS_SSL_PROTO_TLS1_3)
  mbedtls_ssl_conf_tls13_enable_signal_new_session_tickets(config,
                                                           MBEDTLS_SSL_TLS1_3_SIGNAL_NEW_SESSION_TICKETS_ENABLED);
#endif
}

size_t write_ticket(Tickets& tickets, const mbedtls_ssl_session* session, std::span<unsigned char> into) {
  mbedtls_ssl_session view = *session;  // does not own its pointers
#if defined(MBEDTLS_SSL_KEEP_PEER_CERTIFICATE)
  view.PH_MBED_FIELD(peer_cert) = nullptr;
#endif
  size_t size = 0;
  uint32_t lifetime = 0;
  const int code =
      mbedtls_ssl_ticket_write(tickets.get(), &view, into.data(), into.data() + into.size(), &size, &lifetime);
  mbedtls_platform_zeroize(&view, sizeof view);
  return code == 0 ? size : 0;
}

void forbid_tickets([[maybe_unused]] mbedtls_ssl_config* config) {
  // Without a callback that writes them there are none. 1.3 makes its own from the same callback.
#if MBEDTLS_VERSION_MAJOR >= 3 && defined(MBEDTLS_SSL_PROTO_TLS1_3) && defined(MBEDTLS_SSL_SESSION_TICKETS)
  mbedtls_ssl_conf_new_session_tickets(config, 0);
#endif
}

std::vector<int> suites(bool aes_first, bool psk_first, bool strict) {
  const auto recommended = [](std::string_view name) {
    if (name.starts_with("TLS1-3-")) return !name.contains("-CCM");
    if (name.starts_with("TLS-ECDHE-PSK-")) return name.contains("-CHACHA20-");
    return name.starts_with("TLS-ECDHE-") && name.contains("-WITH-AES-") && name.contains("-GCM-");
  };
  std::vector<int> out;
  for (const int* suite = mbedtls_ssl_list_ciphersuites(); *suite != 0; ++suite)
    if (!strict || recommended(mbedtls_ssl_get_ciphersuite_name(*suite))) out.push_back(*suite);
  std::ranges::stable_sort(out, std::greater(), [&](int suite) {
    const std::string_view name = mbedtls_ssl_get_ciphersuite_name(suite);
    const bool tls13 = name.starts_with("TLS1-3-");
    const bool fast = aes_first && (tls13 || name.contains("-ECDHE-"));
    return std::tuple(tls13 || (psk_first && name.contains("-PSK-")), fast && name.contains("-AES-128-GCM-"),
                      fast && name.contains("-AES-256-GCM-"));
  });
  out.push_back(0);
  return out;
}

void set_groups(mbedtls_ssl_config* config) {
  static const mbedtls_x509_crt_profile kProfile = [] {
    mbedtls_x509_crt_profile out = mbedtls_x509_crt_profile_default;
    out.allowed_curves &=
        ~uint32_t{MBEDTLS_X509_ID_FLAG(MBEDTLS_ECP_DP_SECP192R1) | MBEDTLS_X509_ID_FLAG(MBEDTLS_ECP_DP_SECP192K1)};
    return out;
  }();
  mbedtls_ssl_conf_cert_profile(config, &kProfile);
#if MBEDTLS_VERSION_MAJOR >= 3
  // P-256 has constant tables, so its key exchange takes a quarter less time than that of X25519.
  static constexpr uint16_t kGroups[] = {
      MBEDTLS_SSL_IANA_TLS_GROUP_SECP256R1, MBEDTLS_SSL_IANA_TLS_GROUP_X25519,    MBEDTLS_SSL_IANA_TLS_GROUP_SECP384R1,
      MBEDTLS_SSL_IANA_TLS_GROUP_X448,      MBEDTLS_SSL_IANA_TLS_GROUP_SECP521R1, MBEDTLS_SSL_IANA_TLS_GROUP_BP256R1,
      MBEDTLS_SSL_IANA_TLS_GROUP_BP384R1,   MBEDTLS_SSL_IANA_TLS_GROUP_BP512R1,   MBEDTLS_SSL_IANA_TLS_GROUP_NONE};
  mbedtls_ssl_conf_groups(config, kGroups);
#else
  // The default is P-521, which takes three times as long as X25519.
  static const auto kCurves = [] {
    std::vector<mbedtls_ecp_group_id> out = {MBEDTLS_ECP_DP_CURVE25519, MBEDTLS_ECP_DP_SECP256R1};
    for (const mbedtls_ecp_group_id* id = mbedtls_ecp_grp_id_list(); *id != MBEDTLS_ECP_DP_NONE; ++id)
      if (*id != out[0] && *id != out[1] && mbedtls_ecp_curve_info_from_grp_id(*id)->bit_size >= 224)
        out.push_back(*id);
    out.push_back(MBEDTLS_ECP_DP_NONE);
    return out;
  }();
  mbedtls_ssl_conf_curves(config, kCurves.data());
#endif
}

void export_secrets([[maybe_unused]] mbedtls_ssl_config* config) {
#if MBEDTLS_VERSION_MAJOR < 3
  mbedtls_ssl_conf_export_keys_cb(config, on_secret, nullptr);
#endif
}

std::optional<int> handshake(mbedtls_ssl_context* ssl, Handshake& results, Arithmetic arithmetic) {
#if MBEDTLS_VERSION_MAJOR >= 3
  mbedtls_ssl_set_export_keys_cb(ssl, on_secret, nullptr);
#endif
  int code = 0;
  while ((code == 0 || is_retry(code)) && ssl->PH_MBED_FIELD(state) != MBEDTLS_SSL_HANDSHAKE_OVER) {
    if (ssl->PH_MBED_FIELD(state) == MBEDTLS_SSL_SERVER_CERTIFICATE) results.full = true;
    // Only a resumption of TLS 1.2 needs no key exchange.
    if (arithmetic == Arithmetic::pause && (results.full || is_tls13(ssl))) return std::nullopt;
    exported = &results.secrets;
    code = mbedtls_ssl_handshake_step(ssl);
    exported = nullptr;
  }
  return code > 0 ? MBEDTLS_ERR_SSL_INTERNAL_ERROR : code;
}

bool is_tls13(const mbedtls_ssl_context* ssl) {
  return std::string_view(mbedtls_ssl_get_version(ssl)) == "TLSv1.3";
}

std::string_view negotiated_suite(const mbedtls_ssl_context* ssl) {
  const mbedtls_ssl_session* pending = ssl->PH_MBED_FIELD(session_negotiate);
  return pending ? mbedtls_ssl_get_ciphersuite_name(pending->PH_MBED_FIELD(ciphersuite))
                 : mbedtls_ssl_get_ciphersuite(ssl);
}

Established established(const mbedtls_ssl_context* ssl, bool server) {
  return {.suite = mbedtls_ssl_get_ciphersuite(ssl),
          .tls13 = is_tls13(ssl),
          .server = server,
          .content_max = static_cast<size_t>(mbedtls_ssl_get_max_out_record_payload(ssl)),
          .records_read = load_key(reinterpret_cast<const char*>(ssl->PH_MBED_FIELD(in_ctr))),
          .records_written = load_key(reinterpret_cast<const char*>(ssl->PH_MBED_FIELD(cur_out_ctr)))};
}

bool is_retry(int code) {
#if defined(MBEDTLS_ERR_SSL_RECEIVED_NEW_SESSION_TICKET)
  if (code == MBEDTLS_ERR_SSL_RECEIVED_NEW_SESSION_TICKET) return true;
#endif
  return code == MBEDTLS_ERR_SSL_CRYPTO_IN_PROGRESS;
}

bool is_wrong_key(int code) {
#if MBEDTLS_VERSION_MAJOR >= 3
  if (code == MBEDTLS_ERR_SSL_HANDSHAKE_FAILURE) return true;
#endif
  return code == MBEDTLS_ERR_SSL_INVALID_MAC;
}

bool is_certificate_error(int code) {
#if MBEDTLS_VERSION_MAJOR >= 3
  if (code == MBEDTLS_ERR_SSL_BAD_CERTIFICATE) return true;
#endif
  const int high_level = -code & 0x7F80;  // mbedtls/error.h lists the ranges of the modules
  const bool of_x509 = code < 0 && high_level >= 0x2080 && high_level <= 0x3000;
  return of_x509 || code == MBEDTLS_ERR_SSL_NO_CLIENT_CERTIFICATE;
}

int alert_received(const mbedtls_ssl_context* ssl) {
  return ssl->PH_MBED_FIELD(in_msg)[1];
}

std::string subject_part(const mbedtls_x509_crt* certificate, ByteView attribute) {
  for (const mbedtls_x509_name* part = &certificate->subject; part; part = part->next)
    if (view(part->oid) == attribute) return std::string(view(part->val));
  return {};
}

port::CertificateRole role(const mbedtls_x509_crt* certificate) {
  if (subject_part(certificate, kOrganization) != "posthouse") return port::CertificateRole::none;
  const std::string unit = subject_part(certificate, kOrganizationalUnit);
  if (unit == "node") return port::CertificateRole::node;
  if (unit == "edge") return port::CertificateRole::edge;
  return unit == "client" ? port::CertificateRole::client : port::CertificateRole::none;
}

namespace {

/// Returns true if `wanted` is true for an alternative name of this type.
template <class Wanted>
bool any_name(const mbedtls_x509_crt* certificate, int kind, Wanted wanted) {
  for (const mbedtls_x509_sequence* name = &certificate->subject_alt_names; name; name = name->next)
    if (name->buf.p && (name->buf.tag & 0x1F) == kind &&
        wanted(ByteView(reinterpret_cast<const char*>(name->buf.p), name->buf.len)))
      return true;
  return false;
}

}  // namespace

std::optional<std::string> address_bytes(const std::string& text) {
  char bytes[sizeof(in6_addr)];
  if (::inet_pton(AF_INET, text.c_str(), bytes) == 1) return std::string(bytes, sizeof(in_addr));
  const std::string without_zone = text.substr(0, text.find('%'));  // a certificate cannot name the interface
  if (::inet_pton(AF_INET6, without_zone.c_str(), bytes) == 1) return std::string(bytes, sizeof(in6_addr));
  return std::nullopt;
}

bool names_address(const mbedtls_x509_crt* certificate, ByteView address) {
  return any_name(certificate, kNameAddress, [&](ByteView name) { return name == address; });
}

std::string alternative_name(const mbedtls_x509_crt* certificate, int kind) {
  std::string out;
  any_name(certificate, kind, [&](ByteView name) {
    out = name;
    return true;
  });
  return out;
}

std::vector<std::string> alternative_names(const mbedtls_x509_crt* certificate, int kind) {
  std::vector<std::string> out;
  any_name(certificate, kind, [&](ByteView name) {
    out.emplace_back(name);
    return false;
  });
  return out;
}

int set_extension(mbedtls_x509write_csr* request, ByteView oid, ByteView value) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(value.data());
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_x509write_csr_set_extension(request, oid.data(), oid.size(), 0, bytes, value.size());
#else
  return mbedtls_x509write_csr_set_extension(request, oid.data(), oid.size(), bytes, value.size());
#endif
}

int set_serial(mbedtls_x509write_cert* certificate, ByteView serial) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(serial.data());
#if MBEDTLS_VERSION_NUMBER >= 0x03040000
  return mbedtls_x509write_crt_set_serial_raw(certificate, const_cast<unsigned char*>(bytes), serial.size());
#else
  Owned<mbedtls_mpi, mbedtls_mpi_init, mbedtls_mpi_free> number;
  if (int failed = mbedtls_mpi_read_binary(number.get(), bytes, serial.size())) return failed;
  return mbedtls_x509write_crt_set_serial(certificate, number.get());
#endif
}

}  // namespace ph::io::mbed
