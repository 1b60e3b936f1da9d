#include "io/tls/pem_files.h"

#include <algorithm>

#include "base/base64.h"
#include "base/saved_text.h"
#include "io/text_file.h"
#include "io/tls/tls.h"

namespace ph::io {
namespace {

struct PemBlock {
  std::string label;  // empty: the file has DER
  std::string der;    // empty: no base64, or an encrypted key
};

std::unexpected<Error> bad_pem(const std::string& path, const std::string& why) {
  return fail(tls_errors::bad_file, path + ": " + why);
}

Result<std::vector<PemBlock>> read_blocks(const std::string& path) {
  constexpr std::string_view kBegin = "-----BEGIN ", kDashes = "-----";
  auto bytes = read_bytes(path);
  if (!bytes) return fail(tls_errors::bad_file, bytes.error().detail, bytes.error().os_error);
  if (bytes->starts_with('\x30') && !bytes->contains(kBegin)) return std::vector{PemBlock{{}, std::move(*bytes)}};
  const auto text = decode_installed_text(std::move(*bytes));
  if (!text) return bad_pem(path, text.error().detail);
  std::vector<PemBlock> out;
  for (size_t at = text->find(kBegin); at != text->npos; at = text->find(kBegin, at)) {
    const size_t label = at + kBegin.size(), body = text->find(kDashes, label);
    at = text->find("-----END ", body);
    if (at == text->npos || at < body + kDashes.size()) return bad_pem(path, "a block of PEM has no end");
    std::string encoded = text->substr(body + kDashes.size(), at - body - kDashes.size());
    std::erase_if(encoded, [](char c) { return c == '\n' || c == '\r' || c == ' ' || c == '\t'; });
    out.push_back({text->substr(label, body - label), security::base64_decode(encoded).value_or("")});
  }
  return out;
}

/// Returns the blocks whose label ends with `kind`.
Result<std::vector<PemBlock>> read_blocks(const std::string& path, const std::string& kind) {
  PH_ASSIGN(std::vector<PemBlock> out, read_blocks(path));
  std::erase_if(out, [&](const PemBlock& block) { return !block.label.empty() && !block.label.ends_with(kind); });
  if (out.empty()) return bad_pem(path, "it has no line -----BEGIN " + kind + "-----");
  return out;
}

std::string cause_of(const PemBlock& block, int code) {
  // Object ids of RFC 8410, and of name constraints with the flag "critical".
  if (block.der.contains("\x06\x03\x2B\x65\x70") || block.der.contains("\x06\x03\x2B\x65\x71"))
    return "mbedTLS cannot use Ed25519 or Ed448; use a key of P-256, P-384 or RSA";
  if (block.der.contains("\x06\x03\x55\x1D\x1E\x01\x01\xFF"))
    return "mbedTLS cannot check the critical name constraints of an authority; use an authority without them";
  return "it is damaged: " + mbed::reason(code);
}

const unsigned char* bytes_of(const PemBlock& block) {
  return reinterpret_cast<const unsigned char*>(block.der.data());
}

}  // namespace

Result<> read_certificates(const std::string& path, mbed::Certificates& into, bool some) {
  mbed::initialize();
  PH_ASSIGN(const auto blocks, read_blocks(path, "CERTIFICATE"));
  size_t skipped = 0;
  for (size_t i = 0; i < blocks.size(); ++i) {
    const int code = mbedtls_x509_crt_parse_der(into.get(), bytes_of(blocks[i]), blocks[i].der.size());
    if (code != 0 && (!some || ++skipped == blocks.size()))
      return bad_pem(path, "certificate " + std::to_string(i + 1) + ": " + cause_of(blocks[i], code));
  }
  return {};
}

Result<> read_key(const std::string& path, mbed::Key& into, mbed::Generator& generator) {
  PH_ASSIGN(auto blocks, read_blocks(path, "PRIVATE KEY"));
  PemBlock& block = blocks.front();
  if (block.label.starts_with("ENCRYPTED") || block.der.empty())
    return bad_pem(path, "the key is damaged or has a password; `openssl pkey` removes a password");
  const int code = mbed::parse_key(into.get(), block.der, generator);
  if (code != 0) return bad_pem(path, cause_of(block, code));
  mbedtls_platform_zeroize(block.der.data(), block.der.size());
  return {};
}

Result<> read_revocation_lists(const std::string& path, mbed::RevocationLists& into) {
  PH_ASSIGN(const auto blocks, read_blocks(path, "X509 CRL"));
  for (const PemBlock& block : blocks)
    if (const int code = mbedtls_x509_crl_parse_der(into.get(), bytes_of(block), block.der.size()))
      return bad_pem(path, cause_of(block, code));
  return {};
}

}  // namespace ph::io
