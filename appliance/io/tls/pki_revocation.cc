#include "io/tls/pki_revocation.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/hex.h"
#include "io/clock.h"
#include "io/descriptor.h"
#include "io/posix_files.h"
#include "io/tls/crypto.h"
#include "io/tls/pem_files.h"
#include "io/tls/pki_request.h"

namespace ph::io {
namespace {

/// The DER of the entries of a revocation list, by serial number.
using Revoked = std::map<std::string, std::string>;

Result<> read_list(const std::string& directory, const Authority& authority, Revoked& into) {
  const std::string file = pki_list_file(directory);
  if (::access(file.c_str(), F_OK) != 0) return {};
  mbed::RevocationLists list;
  PH_TRY(read_revocation_lists(file, list));
  if (mbed::view(list->issuer_raw) != mbed::view(authority.certificate->subject_raw))
    return fail(pki_errors::bad_ca, file + " is the list of another authority");
  for (const mbedtls_x509_crl_entry* entry = &list->entry; entry && entry->serial.len > 0; entry = entry->next)
    into[mbed::serial_text(entry->serial)] =
        der(kDerSequence, der(kDerInteger, mbed::view(entry->serial)) + der_time(entry->revocation_date));
  return {};
}

/// `hex`: as of mbed::serial_text().
std::string der_serial(const std::string& hex) {
  return der(kDerInteger, from_hex(hex_digit(hex[0]) >= 8 ? "00" + hex : hex).value_or(""));
}

/// mbedTLS cannot write revocation lists.
Result<std::string> signed_list(Authority& authority, const Revoked& revoked, const std::string& since,
                                mbed::Generator& generator) {
  using namespace std::string_view_literals;
  const bool rsa = mbedtls_pk_can_do(authority.key.get(), MBEDTLS_PK_RSA) != 0;
  const std::string algorithm = der(kDerSequence, rsa ? "\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x0B\x05\x00"sv
                                                      : "\x06\x08\x2A\x86\x48\xCE\x3D\x04\x03\x02"sv);  // with SHA-256
  std::string entries;
  for (const auto& [serial, entry] : revoked) entries += entry;
  // The extension "CRL number". A list only grows, so the number of its entries serves.
  const std::string number = der_serial(fmt::format("{:08x}", revoked.size() + 0x0100'0000));
  const std::string extensions =
      der(kDerSequence, der(kDerSequence, der(kDerObjectId, "\x55\x1D\x14") + der(4, number)));
  const std::string content =
      der(kDerSequence,
          der(kDerInteger, "\x01") + algorithm + std::string(mbed::view(authority.certificate->subject_raw)) + since +
              der_time(authority.certificate->valid_to) + der(kDerSequence, entries) + der('\xA0', extensions));
  std::string signature;
  if (const int code = mbed::sign_sha256(authority.key.get(), MbedCrypto().digest(port::Hash::sha256, content),
                                         signature, generator))
    return pki_failed("revocation list", code);
  const std::string encoded =
      security::base64_encode(der(kDerSequence, content + algorithm + der(3, '\0' + signature)));
  constexpr size_t kLine = 64;
  std::string out = "-----BEGIN X509 CRL-----\n";
  for (size_t at = 0; at < encoded.size(); at += kLine) out.append(encoded, at, kLine).append("\n");
  return out + "-----END X509 CRL-----\n";
}

/// Returns nullopt for a certificate of another authority, and for that of the authority.
std::optional<PkiEntry> entry_of(const mbedtls_x509_crt* certificate, const Authority& authority) {
  const ByteView name = mbed::view(authority.certificate->subject_raw);
  if (mbed::view(certificate->issuer_raw) != name || mbed::view(certificate->subject_raw) == name) return std::nullopt;
  return PkiEntry{mbed::subject_part(certificate, mbed::kCommonName), mbed::serial_text(certificate->serial),
                  mbed::role(certificate), time_text(certificate->valid_to)};
}

Result<std::map<std::string, PkiEntry>> read_record(const std::string& directory, const Authority& authority) {
  std::map<std::string, PkiEntry> out;
  for (const std::string& folder : {directory, directory + "/issued"}) {
    std::error_code missing;
    for (const auto& file : std::filesystem::directory_iterator(folder, missing)) {
      if (file.path().extension() != ".crt") continue;
      mbed::Certificates certificates;
      PH_TRY(read_certificates(file.path(), certificates));
      if (const auto entry = entry_of(certificates.get(), authority)) out.emplace(entry->serial, *entry);
    }
  }
  return out;
}

Result<std::string> parse_serial(std::string text) {
  if (text.starts_with("0x")) text.erase(0, 2);
  std::erase(text, ':');
  if (text.empty() || text.size() > 42 || std::ranges::any_of(text, [](char c) { return hex_digit(c) < 0; }))
    return fail(pki_errors::bad_name, "a serial number is hexadecimal, as `openssl x509 -serial` prints it");
  text = ascii_lower(text);
  if (text.size() % 2 != 0) text.insert(0, "0");
  while (text.size() > 2 && text.starts_with("00")) text.erase(0, 2);
  return text;
}

Result<std::vector<PkiEntry>> select_entries(const std::string& directory, const Authority& authority,
                                             const PkiRevocation& which) {
  if (!which.certificate_file.empty()) {
    mbed::Certificates certificates;
    PH_TRY(read_certificates(which.certificate_file, certificates));
    const auto entry = entry_of(certificates.get(), authority);
    if (!entry) return fail(pki_errors::unknown, which.certificate_file + " was not issued by " + directory);
    const std::string folder = directory + "/issued";  // so that `pki list` has its name
    (void)::mkdir(folder.c_str(), 0755);
    (void)write_new(folder + "/" + entry->serial + ".crt",
                    std::string(reinterpret_cast<const char*>(certificates->raw.p), certificates->raw.len), 0644);
    return std::vector{*entry};
  }
  PH_ASSIGN(const auto record, read_record(directory, authority));
  if (which.name.empty()) {
    PH_ASSIGN(const std::string serial, parse_serial(which.serial));
    return std::vector{record.contains(serial) ? record.at(serial) : PkiEntry{.serial = serial}};
  }
  std::vector<PkiEntry> out;
  for (const auto& [serial, entry] : record)
    if (entry.name == which.name) out.push_back(entry);
  if (!out.empty()) return out;
  return fail(pki_errors::unknown, directory + " has no record of \"" + which.name +
                                       "\"; revoke an older certificate with --cert FILE or --serial NUMBER");
}

}  // namespace

std::string pki_list_file(const std::string& directory) {
  return directory + "/ca.crl";
}

Result<std::vector<PkiEntry>> pki_list(const std::string& directory) {
  Authority authority;
  PH_TRY(authority.read_certificate(directory));
  PH_ASSIGN(auto record, read_record(directory, authority));
  Revoked revoked;
  PH_TRY(read_list(directory, authority, revoked));
  for (const auto& [serial, entry] : revoked)
    record.try_emplace(serial, PkiEntry{.serial = serial}).first->second.revoked = true;
  std::vector<PkiEntry> out;
  for (auto& [serial, entry] : record) out.push_back(std::move(entry));
  std::ranges::sort(out, {}, [](const PkiEntry& e) { return std::tie(e.name, e.until, e.serial); });
  return out;
}

Result<std::vector<PkiEntry>> pki_revoke(const std::string& directory, const PkiRevocation& which) {
  mbed::Generator generator;
  Authority authority;
  PH_TRY(authority.read(directory, generator));
  // Without the lock, one of two concurrent revocations would be lost.
  const Descriptor lock(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (lock.get() < 0 || ::flock(lock.get(), LOCK_EX) != 0) return fail_errno(pki_errors::failed, directory, errno);
  PH_ASSIGN(std::vector<PkiEntry> out, select_entries(directory, authority, which));
  Revoked revoked;
  PH_TRY(read_list(directory, authority, revoked));
  // A gateway whose clock is behind would refuse all certificates with a list from its future.
  const std::string since = der_time(authority.certificate->valid_from), now = der_time(wall_now() - kClockTolerance);
  for (PkiEntry& entry : out) {
    revoked.try_emplace(entry.serial, der(kDerSequence, der_serial(entry.serial) + now));
    entry.revoked = true;
  }
  PH_ASSIGN(const std::string list, signed_list(authority, revoked, since, generator));
  const std::string file = pki_list_file(directory), fresh = file + ".new";
  (void)::unlink(fresh.c_str());
  PH_TRY(write_new(fresh, list, 0644));
  if (::rename(fresh.c_str(), file.c_str()) != 0) return fail_errno(pki_errors::failed, file, errno);
  PH_TRY(PosixFiles().sync_directory(directory));
  return out;
}

}  // namespace ph::io
