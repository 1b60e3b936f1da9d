#include "io/tls/pki_request.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <mbedtls/asn1.h>
#include <mbedtls/md.h>
#include <mbedtls/oid.h>
#include <mbedtls/pem.h>

#include <algorithm>
#include <array>
#include <bit>
#include <ctime>
#include <optional>

#include "base/ascii.h"

namespace ph::io {
namespace {

constexpr size_t kCommonNameMax = 64;  // ub-common-name, RFC 5280 appendix A.1
constexpr size_t kDnsNameMax = 253;
constexpr size_t kAlternativeNamesMax = 100;
constexpr unsigned kEllipticBitsMin = 256, kRsaBitsMin = 2048;

// GeneralName, RFC 5280 4.2.1.6, context tags.
constexpr char kDnsTag = static_cast<char>(0x82);
constexpr char kAddressTag = static_cast<char>(0x87);

bool is_file_name(std::string_view name) {
  return is_word(name, "-._") && name.size() <= kCommonNameMax && name.front() != '.' && name.front() != '-' &&
         name != "ca";
}

bool is_dns_name(std::string_view name) {
  if (name.starts_with("*.")) name.remove_prefix(2);
  return is_word(name, "-._") && name.size() <= kDnsNameMax && name.front() != '.';
}

/// Reads DER elements one after another. An element of another type, or one that is cut off, makes the reader invalid.
class DerReader {
 public:
  explicit DerReader(ByteView bytes)
      : at_(reinterpret_cast<unsigned char*>(const_cast<char*>(bytes.data()))), end_(at_ + bytes.size()) {}

  /// Returns the content of the next element; empty if it has another tag.
  ByteView take(int tag) {
    size_t size = 0;
    if (!valid_ || mbedtls_asn1_get_tag(&at_, end_, &size, tag) != 0) {
      valid_ = false;
      return {};
    }
    ByteView content(reinterpret_cast<const char*>(at_), size);
    at_ += size;
    return content;
  }
  /// Returns the tag of the next element; -1 at the end.
  int next() const { return valid_ && at_ < end_ ? *at_ : -1; }
  bool valid() const { return valid_; }

 private:
  unsigned char* at_;
  unsigned char* end_;
  bool valid_ = true;
};

constexpr int kSequenceTag = MBEDTLS_ASN1_CONSTRUCTED | MBEDTLS_ASN1_SEQUENCE;
constexpr int kSetTag = MBEDTLS_ASN1_CONSTRUCTED | MBEDTLS_ASN1_SET;
constexpr int kAttributesTag = MBEDTLS_ASN1_CONSTRUCTED | MBEDTLS_ASN1_CONTEXT_SPECIFIC;

ByteView view(const mbedtls_x509_buf& buffer) {
  return {reinterpret_cast<const char*>(buffer.p), buffer.len};
}

/// Returns the value of the subjectAltName extension that a request asks for; empty without one. `information` is the
/// CertificationRequestInfo: version, subject, key, attributes. RFC 2986 4.1, RFC 2985 5.4.2.
Result<std::string> requested_names(ByteView information) {
  const ByteView extension_request{MBEDTLS_OID_PKCS9_CSR_EXT_REQ, MBEDTLS_OID_SIZE(MBEDTLS_OID_PKCS9_CSR_EXT_REQ)};
  const ByteView alternative{MBEDTLS_OID_SUBJECT_ALT_NAME, MBEDTLS_OID_SIZE(MBEDTLS_OID_SUBJECT_ALT_NAME)};
  std::string found;
  DerReader fields(DerReader(information).take(kSequenceTag));
  fields.take(MBEDTLS_ASN1_INTEGER);
  fields.take(kSequenceTag);
  fields.take(kSequenceTag);
  bool valid = fields.valid();
  if (fields.next() != kAttributesTag) return found;
  DerReader attributes(fields.take(kAttributesTag));
  while (valid && attributes.next() >= 0) {
    DerReader attribute(attributes.take(kSequenceTag));
    if (attribute.take(MBEDTLS_ASN1_OID) != extension_request) {
      valid = attributes.valid() && attribute.valid();
      continue;
    }
    DerReader values(attribute.take(kSetTag));
    DerReader extensions(values.take(kSequenceTag));
    while (extensions.next() >= 0) {
      DerReader extension(extensions.take(kSequenceTag));
      const ByteView id = extension.take(MBEDTLS_ASN1_OID);
      if (extension.next() == MBEDTLS_ASN1_BOOLEAN) extension.take(MBEDTLS_ASN1_BOOLEAN);
      const ByteView value = extension.take(MBEDTLS_ASN1_OCTET_STRING);
      if (!extension.valid()) return fail(pki_errors::bad_request, "an extension cannot be read");
      if (id == alternative) found = value;
    }
    valid = values.valid() && extensions.valid();
  }
  if (!valid) return fail(pki_errors::bad_request, "its attributes cannot be read");
  return found;
}

/// Adds the names of a subjectAltName extension to `names`.
Result<> add_names(ByteView extension, PkiRequest& names) {
  DerReader list(DerReader(extension).take(kSequenceTag));
  while (list.next() >= 0) {
    const int tag = list.next();
    const ByteView name = list.take(tag);
    char text[INET6_ADDRSTRLEN];
    const bool is_address = tag == static_cast<unsigned char>(kAddressTag) && (name.size() == 4 || name.size() == 16);
    if (tag == static_cast<unsigned char>(kDnsTag) && list.valid()) {
      if (name != names.name) names.dns.emplace_back(name);
    } else if (is_address && ::inet_ntop(name.size() == 4 ? AF_INET : AF_INET6, name.data(), text, sizeof text)) {
      if (text != names.name) names.ip.emplace_back(text);
    } else {
      return fail(pki_errors::bad_request, "it has a name that is neither a DNS name nor an IP address");
    }
  }
  return {};
}

/// Verifies that a request is signed with its own key. mbedTLS parses the signature and does not check it.
Result<> check_signature(mbed::Request& request) {
  const ByteView signed_part = view(request->cri);
  const ByteView whole = view(request->raw);
  DerReader rest(whole.substr(static_cast<size_t>(signed_part.data() + signed_part.size() - whole.data())));
  const ByteView id = DerReader(rest.take(kSequenceTag)).take(MBEDTLS_ASN1_OID);
  ByteView signature = rest.take(MBEDTLS_ASN1_BIT_STRING);
  if (!signature.starts_with('\0')) return fail(pki_errors::bad_request, "its signature cannot be read");
  signature.remove_prefix(1);  // the number of unused bits
  mbedtls_asn1_buf oid{};
  oid.tag = MBEDTLS_ASN1_OID;
  oid.len = id.size();
  oid.p = reinterpret_cast<unsigned char*>(const_cast<char*>(id.data()));
  mbedtls_md_type_t digest = MBEDTLS_MD_NONE;
  mbedtls_pk_type_t algorithm = MBEDTLS_PK_NONE;
  if (mbedtls_oid_get_sig_alg(&oid, &digest, &algorithm) != 0 ||
      (algorithm != MBEDTLS_PK_ECDSA && algorithm != MBEDTLS_PK_RSA) ||
      (digest != MBEDTLS_MD_SHA256 && digest != MBEDTLS_MD_SHA384 && digest != MBEDTLS_MD_SHA512))
    return fail(pki_errors::bad_request, "it must be signed by ECDSA or RSA (PKCS #1 v1.5) with SHA-256 or longer");
  const mbedtls_md_info_t* info = mbedtls_md_info_from_type(digest);
  std::array<unsigned char, MBEDTLS_MD_MAX_SIZE> hash{};
  const auto bytes = [](ByteView of) { return reinterpret_cast<const unsigned char*>(of.data()); };
  int code = mbedtls_md(info, bytes(signed_part), signed_part.size(), hash.data());
  if (code == 0 && !mbedtls_pk_can_do(&request->pk, algorithm)) code = MBEDTLS_ERR_PK_TYPE_MISMATCH;
  if (code == 0)
    code = mbedtls_pk_verify(&request->pk, digest, hash.data(), mbedtls_md_get_size(info), bytes(signature),
                             signature.size());
  if (code != 0) return fail(pki_errors::bad_request, "it is not signed with its own key: " + mbed::reason(code));
  return {};
}

}  // namespace

std::unexpected<Error> pki_failed(std::string_view action, int code) {
  return fail(pki_errors::failed, std::string(action) + ": " + mbed::reason(code));
}

std::string der(char tag, std::string_view content) {
  std::string out(1, tag);
  size_t size = content.size();
  if (size < 0x80) {
    out.push_back(static_cast<char>(size));
  } else {
    const int bytes = (static_cast<int>(std::bit_width(size)) + 7) / 8;
    out.push_back(static_cast<char>(0x80 | bytes));
    for (int i = bytes; i-- > 0;) out.push_back(static_cast<char>(size >> 8 * i));
  }
  out += content;
  return out;
}

std::string der_time(const mbedtls_x509_time& t) {
  const std::string text = fmt::format("{:04}{:02}{:02}{:02}{:02}{:02}Z", t.year, t.mon, t.day, t.hour, t.min, t.sec);
  return t.year < 2050 ? der(0x17, text.substr(2)) : der(0x18, text);
}

std::string der_time(WallTime time) {
  const std::time_t seconds = to_unix_ms(time) / 1000;
  std::tm t{};
  ::gmtime_r(&seconds, &t);
  return der_time(mbedtls_x509_time{t.tm_year + 1900, t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec});
}

std::string time_text(const mbedtls_x509_time& t) {
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z", t.year, t.mon, t.day, t.hour, t.min, t.sec);
}

Result<std::string> der_alternative_names(const PkiRequest& request) {
  std::vector<std::string> names;
  auto add = [&](std::string name) {
    if (std::ranges::find(names, name) == names.end()) names.push_back(std::move(name));
  };
  if (auto address = mbed::address_bytes(request.name))
    add(der(kAddressTag, *address));
  else
    add(der(kDnsTag, request.name));
  for (const auto& name : request.dns) {
    if (!is_dns_name(name)) return fail(pki_errors::bad_name, "\"" + name + "\" is not a host name");
    add(der(kDnsTag, name));
  }
  for (const auto& text : request.ip) {
    auto address = mbed::address_bytes(text);
    if (!address) return fail(pki_errors::bad_name, "\"" + text + "\" is not an IP address");
    add(der(kAddressTag, *address));
  }
  if (names.size() > kAlternativeNamesMax)
    return fail(pki_errors::bad_name, "more than " + std::to_string(kAlternativeNamesMax) + " names");
  std::string all;
  for (const auto& name : names) all += name;
  return der(kDerSequence, all);
}

Result<> check_common_name(const std::string& name) {
  if (is_file_name(name) || (mbed::address_bytes(name) && !name.contains('%') && name.size() <= kCommonNameMax))
    return {};
  return fail(pki_errors::bad_name, "\"" + name + "\": letters, digits, '.', '-' and '_', at most " +
                                        std::to_string(kCommonNameMax) + ", and not \"ca\"");
}

KeyType key_type_of(const mbedtls_pk_context* key) {
  return mbedtls_pk_can_do(key, MBEDTLS_PK_RSA) != 0 ? KeyType::rsa : KeyType::elliptic;
}

Result<> make_key(mbedtls_pk_context* key, mbed::Generator& generator, KeyType type) {
  if (type == KeyType::rsa) {
    constexpr int kExponent = 65537;
    int code = mbedtls_pk_setup(key, mbedtls_pk_info_from_type(MBEDTLS_PK_RSA));
    if (code == 0)
      code =
          mbedtls_rsa_gen_key(mbedtls_pk_rsa(*key), mbedtls_ctr_drbg_random, generator.get(), kRsaBitsMin, kExponent);
    if (code != 0) return pki_failed("key", code);
    return {};
  }
  if (int code = mbedtls_pk_setup(key, mbedtls_pk_info_from_type(MBEDTLS_PK_ECKEY))) return pki_failed("key", code);
  if (int code =
          mbedtls_ecp_gen_key(MBEDTLS_ECP_DP_SECP256R1, mbedtls_pk_ec(*key), mbedtls_ctr_drbg_random, generator.get()))
    return pki_failed("key", code);
  return {};
}

Result<std::string> pem_block(const std::string& label, ByteView der) {
  const std::string begin = "-----BEGIN " + label + "-----\n", end = "-----END " + label + "-----\n";
  std::array<unsigned char, kPkiPemMax> pem{};
  size_t size = 0;
  if (int code =
          mbedtls_pem_write_buffer(begin.c_str(), end.c_str(), reinterpret_cast<const unsigned char*>(der.data()),
                                   der.size(), pem.data(), pem.size(), &size))
    return pki_failed(label, code);
  return std::string(reinterpret_cast<const char*>(pem.data()));
}

Result<std::string> to_pem(const mbedtls_x509_crt* certificate) {
  return pem_block("CERTIFICATE", mbed::view(certificate->raw));
}

Result<std::string> write_request(const PkiRequest& names, mbedtls_pk_context* key, mbed::Generator& generator) {
  PH_TRY(check_common_name(names.name));
  PH_ASSIGN(const std::string alternative, der_alternative_names(names));
  mbed::Owned<mbedtls_x509write_csr, mbedtls_x509write_csr_init, mbedtls_x509write_csr_free> request;
  mbedtls_x509write_csr_set_md_alg(request.get(), MBEDTLS_MD_SHA256);
  mbedtls_x509write_csr_set_key(request.get(), key);
  int code = mbedtls_x509write_csr_set_subject_name(request.get(), ("O=posthouse,CN=" + names.name).c_str());
  if (code == 0)
    code = mbed::set_extension(
        request.get(), {MBEDTLS_OID_SUBJECT_ALT_NAME, MBEDTLS_OID_SIZE(MBEDTLS_OID_SUBJECT_ALT_NAME)}, alternative);
  std::array<unsigned char, kPkiPemMax> pem{};
  if (code == 0)
    code = mbedtls_x509write_csr_pem(request.get(), pem.data(), pem.size(), mbedtls_ctr_drbg_random, generator.get());
  if (code != 0) return pki_failed("request", code);
  return std::string(reinterpret_cast<const char*>(pem.data()));
}

Result<PkiRequest> read_request(std::string_view pem, mbed::Request& request) {
  mbed::initialize();
  if (pem.size() > kPkiPemMax) return fail(pki_errors::bad_request, "it is longer than 16 KiB");
  const std::string text(pem);  // the parser takes PEM with its closing 0
  if (int code =
          mbedtls_x509_csr_parse(request.get(), reinterpret_cast<const unsigned char*>(text.c_str()), text.size() + 1))
    return fail(pki_errors::bad_request, mbed::reason(code));
  const bool elliptic = mbedtls_pk_can_do(&request->pk, MBEDTLS_PK_ECKEY) != 0;
  if (mbedtls_pk_get_bitlen(&request->pk) < (elliptic ? kEllipticBitsMin : kRsaBitsMin))
    return fail(pki_errors::bad_request, "its key is shorter than 256 bits (EC) or 2048 bits (RSA)");
  PH_TRY(check_signature(request));
  PkiRequest names;
  for (const mbedtls_x509_name* part = &request->subject; part; part = part->next)
    if (view(part->oid) == mbed::kCommonName) names.name = view(part->val);
  PH_ASSIGN(const std::string alternative, requested_names(view(request->cri)));
  if (!alternative.empty()) PH_TRY(add_names(alternative, names));
  return names;
}

}  // namespace ph::io
