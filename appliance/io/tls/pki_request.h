// Certificate requests (PKCS #10, RFC 2986), and the common parts of requests and certificates. Private to this room.
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>

#include "base/result.h"
#include "io/tls/mbed.h"
#include "io/tls/pki.h"

namespace ph::io {

inline constexpr size_t kPkiPemMax = 16 * 1024;  // one key, request or certificate as PEM

/// Returns the error for a code of mbedTLS; `action` is the failed action.
std::unexpected<Error> pki_failed(std::string_view action, int code);
/// Returns one DER element: tag, length, content.
std::string der(char tag, std::string_view content);
inline constexpr char kDerSequence = 0x30, kDerObjectId = 0x06, kDerInteger = 0x02;
/// Returns a time in the form that RFC 5280 4.1.2.5 requires for its year.
std::string der_time(const mbedtls_x509_time& time);
std::string der_time(WallTime time);
/// Returns a time in RFC 3339.
std::string time_text(const mbedtls_x509_time& time);
/// Creates `path` with these bytes, on disk; never replaces a file.
Result<> write_new(const std::string& path, std::string_view bytes, mode_t mode);

/// The files ca.crt and ca.key of a directory. Errors: pki.bad_ca.
struct Authority {
  Result<> read_certificate(const std::string& directory);
  Result<> read(const std::string& directory, mbed::Generator& generator);

  mbed::Certificates certificate;
  mbed::Key key;
};

/// Returns the subjectAltName extension with the name and the further names of `names` (RFC 5280 4.2.1.6). mbedTLS 2.28
/// cannot write it.
Result<std::string> der_alternative_names(const PkiRequest& names);
/// Fails if `name` cannot be the common name of a leaf, which is also the name of its files.
Result<> check_common_name(const std::string& name);

struct Subject {
  std::string subject;  // "CN=..."
  std::string issuer;
  std::string from;
  std::string until;
  bool authority = false;
  bool serves = true;             // leaves only: may be the certificate of a server
  std::string alternative_names;  // DER; leaves only
};

/// Returns a certificate as PEM. `validity` replaces the times in `subject`.
Result<std::string> sign_certificate(Subject subject, PkiValidity validity, mbed::Key& key, mbed::Key& issuer_key,
                                     mbed::Generator& generator);

Result<> make_key(mbedtls_pk_context* key, mbed::Generator& generator, KeyType type = KeyType::elliptic);
KeyType key_type_of(const mbedtls_pk_context* key);
Result<std::string> pem_block(const std::string& label, ByteView der);
/// Returns the certificate as PEM, without the ones that follow it in the list.
Result<std::string> to_pem(const mbedtls_x509_crt* certificate);

/// Returns a request as PEM for the names, signed with `key`.
Result<std::string> write_request(const PkiRequest& names, mbedtls_pk_context* key, mbed::Generator& generator);
/// Parses a request into `request` and returns its names. Fails unless the request is signed with its own key, which
/// must be an EC key of 256 bits or an RSA key of 2048 bits, or longer. Names other than DNS names and addresses are
/// errors.
Result<PkiRequest> read_request(std::string_view pem, mbed::Request& request);

}  // namespace ph::io
