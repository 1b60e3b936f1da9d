// A path is stored with the record of its statement, so its bytes never change. The members are those of TlsPeer:
//
//   u64 anchor, u64 issuer, i64 valid until (Unix seconds), sized key; then a u64 for each certificate
#include "io/tls/signatures.h"

#include <mbedtls/oid.h>

#include <algorithm>

#include "base/coding.h"
#include "io/tls/crypto.h"
#include "io/tls/fleet_trust.h"
#include "io/tls/tls_session.h"

namespace ph::io {
namespace {

/// Enough for RSA with 4,096 bits. The event loop verifies, and a longer key with a long exponent would take seconds.
constexpr size_t kSigningKeyBytesMax = 600;

struct SignerCheck {
  const TlsMaterial& material;
  TlsPeer peer{};
};

/// Checks what a handshake checks, but for the faults that standing() finds. A certificate that has not begun yet only
/// shows that this node's clock is late.
int check_signer(void* context, mbedtls_x509_crt* certificate, int depth, uint32_t* flags) {
  auto& check = *static_cast<SignerCheck*>(context);
  check.material.apply_clock_floor(*certificate, *flags);
  check.material.note(*certificate, depth, check.peer, *flags);
  *flags &= ~uint32_t{MBEDTLS_X509_BADCERT_REVOKED | MBEDTLS_X509_BADCERT_EXPIRED | MBEDTLS_X509_BADCERT_FUTURE |
                      MBEDTLS_X509_BADCRL_FUTURE};
  check.material.apply_proven_time(*certificate, check.peer, *flags);
  return 0;
}

bool may_open_links(const mbedtls_x509_crt* certificate) {
  return mbedtls_x509_crt_check_key_usage(certificate, MBEDTLS_X509_KU_DIGITAL_SIGNATURE) == 0 &&
         mbedtls_x509_crt_check_extended_key_usage(certificate, MBEDTLS_OID_CLIENT_AUTH,
                                                   MBEDTLS_OID_SIZE(MBEDTLS_OID_CLIENT_AUTH)) == 0;
}

bool has_signed(mbedtls_x509_crt* certificate, ByteView text, ByteView signature) {
  const std::string digest = MbedCrypto().digest(port::Hash::sha256, text);
  mbed::add_generator_table(certificate, true);
  return mbedtls_pk_verify(&certificate->pk, MBEDTLS_MD_SHA256, reinterpret_cast<const unsigned char*>(digest.data()),
                           digest.size(), reinterpret_cast<const unsigned char*>(signature.data()),
                           signature.size()) == 0;
}

std::string encode_path(const TlsPeer& peer) {
  std::string out;
  put_fixed<uint64_t>(out, peer.anchor);
  put_fixed<uint64_t>(out, peer.issuer);
  put_fixed<int64_t>(out, peer.valid_until.time_since_epoch().count());
  put_sized(out, peer.key);
  for (const uint64_t certificate : peer.certificates) put_fixed<uint64_t>(out, certificate);
  return out;
}

std::optional<TlsPeer> decode_path(ByteView path) {
  Reader in(path);
  TlsPeer out;
  out.anchor = in.fixed<uint64_t>();
  out.issuer = in.fixed<uint64_t>();
  out.valid_until = std::chrono::sys_seconds(std::chrono::seconds(in.fixed<int64_t>()));
  out.key = in.sized();
  while (in.ok() && !in.at_end()) out.certificates.push_back(in.fixed<uint64_t>());
  if (!in.ok() || out.certificates.empty()) return std::nullopt;
  return out;
}

}  // namespace

TlsSignatures::Own TlsSignatures::own() const {
  const auto material = context_->material();
  Own out;
  if (!material->has_certificate_) return out;
  out.valid_from = mbed::to_seconds(material->own_->valid_from);
  for (const mbedtls_x509_crt* each = material->own_.get(); each; each = each->next)
    out.certificates.emplace_back(mbed::view(each->raw));
  return out;
}

Result<std::string> TlsSignatures::sign(ByteView text) const {
  // Handshakes on other threads share the key and the generator in the same way.
  const auto material = std::const_pointer_cast<TlsMaterial>(context_->material());
  if (!material->has_certificate_) return fail(tls_errors::bad_file, "this node has no certificate");
  std::string signature;
  if (const int code = mbed::sign_sha256(material->key_.get(), MbedCrypto().digest(port::Hash::sha256, text), signature,
                                         material->generator_))
    return fail(tls_errors::unsupported, mbed::reason(code));
  return signature;
}

Result<TlsSignatures::Signer> TlsSignatures::verify(std::span<const std::string> certificates, ByteView text,
                                                    ByteView signature) const {
  const auto material = std::const_pointer_cast<TlsMaterial>(context_->material());
  if (certificates.empty() || !material->has_ca_) return fail(tls_errors::bad_signature, "no certificate or no CA");
  mbed::Certificates chain;
  for (const std::string& certificate : certificates)
    if (const int code = mbed::parse_certificate(chain, certificate))
      return fail(tls_errors::bad_signature, mbed::reason(code));
  for (const mbedtls_x509_crt* each = chain.get(); each; each = each->next)
    if (each->pk_raw.len > kSigningKeyBytesMax) return fail(tls_errors::bad_signature, "a key is too long");
  SignerCheck check{*material};
  uint32_t flags = 0;
  if (mbedtls_x509_crt_verify(chain.get(), material->authorities_.get(),
                              material->lists_.empty() ? nullptr : material->revoked_.get(), nullptr, &flags,
                              check_signer, &check) != 0)
    return fail(tls_errors::bad_signature, flags == MBEDTLS_X509_BADCRL_EXPIRED
                                               ? "the revocation list of its CA has expired"
                                               : "no CA of this node vouches for the certificate");
  if (!may_open_links(chain.get())) return fail(tls_errors::bad_signature, "the certificate is not for this use");
  if (!has_signed(chain.get(), text, signature)) return fail(tls_errors::bad_signature, "the signature is wrong");
  return Signer{mbed::subject_part(chain.get(), mbed::kCommonName), check.peer.role, encode_path(check.peer)};
}

TlsSignatures::Standing TlsSignatures::standing(ByteView path) const {
  const auto material = context_->material();
  std::optional<TlsPeer> peer = decode_path(path);
  if (!peer || !material->trusts_authority_of(*peer)) return Standing::untrusted;
  if (material->lists_as_revoked(*peer) || (material->fleet_.trust && material->fleet_.trust->is_revoked(peer->key)))
    return Standing::revoked;
  return material->has_expired(*peer) ? Standing::expired : Standing::valid;
}

}  // namespace ph::io
