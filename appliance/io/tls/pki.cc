#include "io/tls/pki.h"

#include <fcntl.h>
#include <mbedtls/oid.h>
#include <mbedtls/platform_util.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstring>

#include "io/clock.h"
#include "io/posix_files.h"
#include "io/random_seed.h"
#include "io/tls/mbed.h"
#include "io/tls/pem_files.h"
#include "io/tls/pki_request.h"
#include "io/write_all.h"

namespace ph::io {
namespace {

using Writer = mbed::Owned<mbedtls_x509write_cert, mbedtls_x509write_crt_init, mbedtls_x509write_crt_free>;

/// "YYYYMMDDhhmmss"
std::string to_text(WallTime t) {
  auto day = std::chrono::floor<std::chrono::days>(t);
  std::chrono::year_month_day date(day);
  std::chrono::hh_mm_ss time(std::chrono::floor<std::chrono::seconds>(t - day));
  char text[32];
  std::snprintf(text, sizeof text, "%04d%02u%02u%02d%02d%02d", static_cast<int>(date.year()),
                static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                static_cast<int>(time.hours().count()), static_cast<int>(time.minutes().count()),
                static_cast<int>(time.seconds().count()));
  return text;
}

std::string to_text(const mbedtls_x509_time& t) {
  char text[32];
  std::snprintf(text, sizeof text, "%04d%02d%02d%02d%02d%02d", t.year, t.mon, t.day, t.hour, t.min, t.sec);
  return text;
}

Result<> set_extensions(mbedtls_x509write_cert* certificate, const Subject& subject, KeyType key_type) {
  // The oldest devices have no ECDHE, and encrypt their secret with the server's key.
  const unsigned leaf_usage =
      MBEDTLS_X509_KU_DIGITAL_SIGNATURE | (key_type == KeyType::rsa ? MBEDTLS_X509_KU_KEY_ENCIPHERMENT : 0);
  int code = mbedtls_x509write_crt_set_basic_constraints(certificate, subject.authority, subject.authority ? 0 : -1);
  if (code == 0)
    code = mbedtls_x509write_crt_set_key_usage(
        certificate, subject.authority ? MBEDTLS_X509_KU_KEY_CERT_SIGN | MBEDTLS_X509_KU_CRL_SIGN : leaf_usage);
  if (code == 0) code = mbedtls_x509write_crt_set_subject_key_identifier(certificate);
  if (code == 0) code = mbedtls_x509write_crt_set_authority_key_identifier(certificate);
  auto extension = [&](const char* oid, size_t oid_size, const std::string& value) {
    return mbedtls_x509write_crt_set_extension(certificate, oid, oid_size, 0,
                                               reinterpret_cast<const unsigned char*>(value.data()), value.size());
  };
  if (code == 0 && !subject.authority) {
    const std::string server = subject.serves ? der(kDerObjectId, MBEDTLS_OID_SERVER_AUTH) : "";
    std::string usage = der(kDerSequence, server + der(kDerObjectId, MBEDTLS_OID_CLIENT_AUTH));
    code = extension(MBEDTLS_OID_EXTENDED_KEY_USAGE, MBEDTLS_OID_SIZE(MBEDTLS_OID_EXTENDED_KEY_USAGE), usage);
    if (code == 0 && !subject.alternative_names.empty())
      code = extension(MBEDTLS_OID_SUBJECT_ALT_NAME, MBEDTLS_OID_SIZE(MBEDTLS_OID_SUBJECT_ALT_NAME),
                       subject.alternative_names);
  }
  if (code != 0) return pki_failed("certificate extensions", code);
  return {};
}

Result<std::string> sign(const Subject& subject, mbedtls_pk_context* subject_key, mbedtls_pk_context* issuer_key,
                         mbed::Generator& generator) {
  Writer certificate;
  mbedtls_x509write_crt_set_version(certificate.get(), MBEDTLS_X509_CRT_VERSION_3);
  mbedtls_x509write_crt_set_md_alg(certificate.get(), MBEDTLS_MD_SHA256);
  mbedtls_x509write_crt_set_subject_key(certificate.get(), subject_key);
  mbedtls_x509write_crt_set_issuer_key(certificate.get(), issuer_key);
  std::string serial = random_bytes(16);
  serial[0] = static_cast<char>((serial[0] & 0x3F) | 0x40);  // positive, and never shorter
  int code = mbed::set_serial(certificate.get(), serial);
  if (code == 0) code = mbedtls_x509write_crt_set_subject_name(certificate.get(), subject.subject.c_str());
  if (code == 0) code = mbedtls_x509write_crt_set_issuer_name(certificate.get(), subject.issuer.c_str());
  if (code == 0)
    code = mbedtls_x509write_crt_set_validity(certificate.get(), subject.from.c_str(), subject.until.c_str());
  if (code != 0) return pki_failed("certificate", code);
  PH_TRY(set_extensions(certificate.get(), subject, key_type_of(subject_key)));
  std::array<unsigned char, kPkiPemMax> pem{};
  code = mbedtls_x509write_crt_pem(certificate.get(), pem.data(), pem.size(), mbedtls_ctr_drbg_random, generator.get());
  if (code != 0) return pki_failed("certificate", code);
  return std::string(reinterpret_cast<const char*>(pem.data()));
}

/// Key and certificate as two files that are both there, or neither.
Result<PkiIssued> store(const std::string& directory, const std::string& name, mbedtls_pk_context* key,
                        const std::string& certificate) {
  PkiIssued issued{directory + "/" + name + ".crt", directory + "/" + name + ".key"};
  struct stat found{};
  if (::lstat(issued.certificate_file.c_str(), &found) == 0)
    return fail(pki_errors::exists,
                issued.certificate_file + " is there already; `pki issue --replace` makes a new one", EEXIST);
  std::array<unsigned char, kPkiPemMax> pem{};
  if (int code = mbedtls_pk_write_key_pem(key, pem.data(), pem.size())) return pki_failed("key", code);
  auto written = write_new(issued.key_file, reinterpret_cast<const char*>(pem.data()), 0600);
  mbedtls_platform_zeroize(pem.data(), pem.size());
  PH_TRY(written);
  written = write_new(issued.certificate_file, certificate, 0644);
  if (written) written = PosixFiles().sync_directory(directory);
  if (!written) {
    (void)::unlink(issued.key_file.c_str());
    return std::unexpected(written.error());
  }
  return issued;
}

struct Certified {
  std::string certificate;  // PEM
  std::string authority;    // PEM
};

/// Makes the certificate of a leaf for the public part of `key`, signed by the authority in `directory`.
Result<Certified> certify(const std::string& directory, const PkiRequest& request, PkiValidity validity,
                          mbedtls_pk_context* key, mbed::Generator& generator) {
  PH_TRY(check_common_name(request.name));
  Subject subject;
  PH_ASSIGN(subject.alternative_names, der_alternative_names(request));
  Authority files;
  PH_TRY(files.read(directory, generator));
  mbed::Certificates& authority = files.certificate;

  char issuer[512];
  int size = mbedtls_x509_dn_gets(issuer, sizeof issuer, &authority->subject);
  if (size < 0) return fail(pki_errors::bad_ca, directory + "/ca.crt: " + mbed::reason(size));
  subject.issuer = issuer;
  subject.serves = request.role != port::CertificateRole::client;
  const std::string unit = request.role == port::CertificateRole::none ? ""
                           : subject.serves                            ? "OU=node,"
                                                                       : "OU=client,";
  subject.subject = "O=posthouse," + unit + "CN=" + request.name;
  subject.from = to_text(validity.from);
  subject.until = std::min(to_text(validity.until), to_text(authority->valid_to));
  Certified out;
  PH_ASSIGN(out.certificate, sign(subject, key, files.key.get(), generator));
  PH_ASSIGN(out.authority, to_pem(authority.get()));
  return out;
}

/// Keeps a copy, so that the certificate can be revoked by its name.
Result<> record(const std::string& directory, const std::string& certificate) {
  mbed::Certificates parsed;
  if (int code = mbedtls_x509_crt_parse(parsed.get(), reinterpret_cast<const unsigned char*>(certificate.c_str()),
                                        certificate.size() + 1))
    return pki_failed("certificate", code);
  const std::string folder = directory + "/issued";
  if (::mkdir(folder.c_str(), 0755) != 0 && errno != EEXIST) return fail_errno(pki_errors::failed, folder, errno);
  PH_TRY(write_new(folder + "/" + mbed::serial_text(parsed->serial) + ".crt", certificate, 0644));
  PH_TRY(PosixFiles().sync_directory(folder));
  return PosixFiles().sync_directory(directory);
}

}  // namespace

Result<std::string> sign_certificate(Subject subject, PkiValidity validity, mbed::Key& key, mbed::Key& issuer_key,
                                     mbed::Generator& generator) {
  subject.from = to_text(validity.from);
  subject.until = to_text(validity.until);
  return sign(subject, key.get(), issuer_key.get(), generator);
}

Result<> write_new(const std::string& path, std::string_view bytes, mode_t mode) {
  int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, mode);
  if (descriptor < 0) {
    if (errno == EEXIST) return fail(pki_errors::exists, path + " is there already", EEXIST);
    return fail_errno(pki_errors::failed, path, errno);
  }
  bool ok = ::fchmod(descriptor, mode) == 0;  // independent of the umask
  ok = ok && write_all(descriptor, bytes) && ::fsync(descriptor) == 0;
  int os_error = errno;
  ::close(descriptor);
  if (ok) return {};
  (void)::unlink(path.c_str());
  return fail_errno(pki_errors::failed, path, os_error);
}

Result<> Authority::read_certificate(const std::string& directory) {
  const auto read = read_certificates(directory + "/ca.crt", certificate);
  return read ? read : fail(pki_errors::bad_ca, read.error().detail);
}

Result<> Authority::read(const std::string& directory, mbed::Generator& generator) {
  PH_TRY(read_certificate(directory));
  if (const auto read = read_key(directory + "/ca.key", key, generator); !read)
    return fail(pki_errors::bad_ca, read.error().detail);
  if (mbed::check_pair(certificate.get(), key.get(), generator) == 0) return {};
  return fail(pki_errors::bad_ca, directory + "/ca.key is not the key of " + directory + "/ca.crt");
}

Result<PkiIssued> pki_init(const std::string& directory, KeyType key_type) {
  WallTime now = wall_now();
  return pki_init(directory, {now - kClockTolerance, now + kCaValidity}, key_type);
}

Result<PkiIssued> pki_init(const std::string& directory, PkiValidity validity, KeyType key_type) {
  if (::mkdir(directory.c_str(), 0700) != 0 && errno != EEXIST) return fail_errno(pki_errors::failed, directory, errno);
  mbed::Generator generator;
  mbed::Key key;
  PH_TRY(make_key(key.get(), generator, key_type));
  Subject subject;
  // A name of its own: certificates of two CAs of one site must not look as if one had signed both.
  subject.subject = subject.issuer = "O=posthouse,CN=posthouse CA " + to_hex(random_bytes(4));
  subject.authority = true;
  PH_ASSIGN(std::string certificate, sign_certificate(subject, validity, key, key, generator));
  return store(directory, "ca", key.get(), certificate);
}

Result<PkiIssued> pki_issue(const std::string& directory, const PkiRequest& request) {
  WallTime now = wall_now();
  return pki_issue(directory, request, {now - kClockTolerance, now + kLeafValidity});
}

Result<PkiIssued> pki_issue(const std::string& directory, const PkiRequest& request, PkiValidity validity) {
  mbed::Generator generator;
  mbed::Key key;
  PH_TRY(make_key(key.get(), generator, request.key_type));
  PH_ASSIGN(const Certified made, certify(directory, request, validity, key.get(), generator));
  PH_ASSIGN(PkiIssued issued, store(directory, request.name, key.get(), made.certificate));
  PH_TRY(record(directory, made.certificate));
  return issued;
}

Result<PkiSigned> pki_sign(const std::string& directory, std::string_view request, port::CertificateRole role,
                           const std::string& name, std::chrono::seconds life) {
  mbed::Generator generator;
  mbed::Request parsed;
  PkiSigned out;
  PH_ASSIGN(out.names, read_request(request, parsed));
  out.names.role = role;
  if (!name.empty() && out.names.name != name)
    return fail(pki_errors::bad_request, "it is from \"" + out.names.name + "\", not from \"" + name + "\"");
  const WallTime now = wall_now();
  PH_ASSIGN(const Certified made,
            certify(directory, out.names, {now - kClockTolerance, now + life}, &parsed->pk, generator));
  PH_TRY(record(directory, made.certificate));
  out.certificates = made.certificate + made.authority;
  return out;
}

}  // namespace ph::io
