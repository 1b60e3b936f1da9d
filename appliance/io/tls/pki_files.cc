#include "io/tls/pki_files.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <mbedtls/md.h>
#include <mbedtls/platform_util.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <cerrno>
#include <filesystem>
#include <map>

#include "base/bytes.h"
#include "base/saved_text.h"
#include "io/descriptor.h"
#include "io/posix_files.h"
#include "io/random_seed.h"
#include "io/tls/mbed.h"
#include "io/tls/pem_files.h"
#include "io/tls/pki_request.h"
#include "io/write_all.h"

namespace ph::io {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kCurrent = ".current", kVersionPrefix = ".files-", kRenewed = ".next";

bool exists(const std::string& path) {
  struct stat found{};
  return ::stat(path.c_str(), &found) == 0;
}

/// Returns the directory of the three files.
Result<std::string> directory_of(const PkiPlace& place) {
  const fs::path directory = fs::path(place.key).parent_path();
  if (directory != fs::path(place.certificate).parent_path() || directory != fs::path(place.ca).parent_path())
    return fail(pki_errors::failed,
                "tls.ca, tls.cert and tls.key must be in one directory, so that they change together");
  return directory.string();
}

/// Gives a new file or directory the group of `directory`, which the node runs in. Only root can do so; other users run
/// the node themselves.
int share_with_group(int descriptor, const std::string& directory, mode_t mode) {
  struct stat found{};
  if (::geteuid() != 0) return ::fchmod(descriptor, mode & 0700);
  if (::stat(directory.c_str(), &found) != 0 || ::fchown(descriptor, static_cast<uid_t>(-1), found.st_gid) != 0)
    return -1;
  return ::fchmod(descriptor, mode);
}

/// Creates the directory, in an existing one, if it is missing.
Result<> create_directory(const std::string& directory) {
  if (::mkdir(directory.c_str(), 0700) != 0) {
    if (errno == EEXIST) return {};
    return fail_errno(pki_errors::failed, directory, errno);
  }
  const std::string parent = fs::path(directory).parent_path();
  const Descriptor made(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!made.open() || share_with_group(made.get(), parent, 0750) != 0)
    return fail_errno(pki_errors::failed, directory, errno);
  return PosixFiles().sync_directory(parent);
}

/// Creates a file with these bytes, readable for the node, and syncs it. Never replaces a file.
Result<> create_file(const std::string& directory, const std::string& path, std::string_view bytes, mode_t mode) {
  const int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
  if (descriptor < 0) return fail_errno(pki_errors::failed, path, errno);
  bool ok = share_with_group(descriptor, directory, mode) == 0;
  ok = ok && write_all(descriptor, bytes) && ::fsync(descriptor) == 0;
  const int os_error = errno;
  ::close(descriptor);
  if (ok) return {};
  (void)::unlink(path.c_str());
  return fail_errno(pki_errors::failed, path, os_error);
}

using Contents = std::map<std::string, std::string>;  // file name -> bytes

Result<std::string> create_version(const std::string& directory, const Contents& contents) {
  const std::string name = std::string(kVersionPrefix) + to_hex(random_bytes(4));
  const std::string path = directory + "/" + name;
  if (::mkdir(path.c_str(), 0700) != 0) return fail_errno(pki_errors::failed, path, errno);
  for (const auto& [file, bytes] : contents)
    PH_TRY(create_file(directory, path + "/" + file, bytes, file.ends_with(".crt") ? 0644 : 0640));
  const Descriptor made(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!made.open() || share_with_group(made.get(), directory, 0750) != 0 || ::fsync(made.get()) != 0)
    return fail_errno(pki_errors::failed, path, errno);
  return name;
}

/// Removes all versions but the current one: leftovers of installations that were interrupted, and the previous one.
void remove_old_versions(const std::string& directory) {
  std::error_code ignored;
  const std::string current = fs::read_symlink(directory + "/" + std::string(kCurrent), ignored).string();
  std::vector<fs::path> old;
  for (const auto& entry : fs::directory_iterator(directory, ignored))
    if (entry.path().filename().string().starts_with(kVersionPrefix) && entry.path().filename() != current)
      old.push_back(entry.path());
  for (const fs::path& path : old) fs::remove_all(path, ignored);
}

Result<std::string> read_small(const std::string& path) {
  std::string out(kPkiInstallMax + 1, '\0');
  const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0) return fail_errno(pki_errors::failed, path, errno);
  size_t size = 0;
  ssize_t got = 0;
  while (size < out.size() && (got = ::read(descriptor, out.data() + size, out.size() - size)) > 0)
    size += static_cast<size_t>(got);
  const int os_error = errno;
  ::close(descriptor);
  if (got < 0) return fail_errno(pki_errors::failed, path, os_error);
  if (size > kPkiInstallMax) return fail(pki_errors::failed, path + " is longer than 64 KiB");
  out.resize(size);
  return out;
}

/// Replaces the files of `next`, all or none of them. The comment at the head of pki_files.h describes how.
Result<> replace_together(const std::string& directory, const Contents& next) {
  PosixFiles files;
  const std::string current = directory + "/" + std::string(kCurrent);
  const auto target = [](const std::string& file) { return std::string(kCurrent) + "/" + file; };
  Contents present;
  bool linked = true;
  for (const auto& [file, bytes] : next) {
    std::error_code no_link;
    linked = linked && fs::read_symlink(directory + "/" + file, no_link).string() == target(file);
    if (exists(directory + "/" + file)) {
      PH_ASSIGN(present[file], read_small(directory + "/" + file));
    }
  }
  if (!linked) {  // links to the same contents first, so that each step alone changes nothing
    PH_ASSIGN(const std::string version, create_version(directory, present));
    PH_TRY(files.sync_directory(directory));
    PH_TRY(files.replace_symlink(version, current));
    PH_TRY(files.sync_directory(directory));
    for (const auto& [file, bytes] : next) PH_TRY(files.replace_symlink(target(file), directory + "/" + file));
    PH_TRY(files.sync_directory(directory));
  }
  PH_ASSIGN(const std::string version, create_version(directory, next));
  PH_TRY(files.sync_directory(directory));
  PH_TRY(files.replace_symlink(version, current));
  PH_TRY(files.sync_directory(directory));
  remove_old_versions(directory);
  return {};
}

bool same(const mbedtls_x509_buf& a, const mbedtls_x509_buf& b) {
  return ByteView(reinterpret_cast<const char*>(a.p), a.len) == ByteView(reinterpret_cast<const char*>(b.p), b.len);
}

Result<> parse(std::string_view pem, mbed::Certificates& into) {
  mbed::initialize();
  if (pem.size() > kPkiInstallMax) return fail(pki_errors::failed, "the certificates are longer than 64 KiB");
  PH_ASSIGN(const std::string text,
            decode_installed_text(std::string(pem)));  // the parser takes PEM with its closing 0
  if (int code =
          mbedtls_x509_crt_parse(into.get(), reinterpret_cast<const unsigned char*>(text.c_str()), text.size() + 1))
    return fail(pki_errors::failed, code < 0 ? "no certificate (PEM): " + mbed::reason(code)
                                             : std::to_string(code) + " of the certificates cannot be read");
  return {};
}

/// Returns the IP addresses of a certificate as text.
std::vector<std::string> address_names(const mbedtls_x509_crt* certificate) {
  std::vector<std::string> out;
  for (const std::string& address : mbed::alternative_names(certificate, mbed::kNameAddress)) {
    char text[INET6_ADDRSTRLEN];
    const int family = address.size() == 4 ? AF_INET : AF_INET6;
    if ((address.size() == 4 || address.size() == 16) && ::inet_ntop(family, address.data(), text, sizeof text))
      out.emplace_back(text);
  }
  return out;
}

PkiCertificate describe(const mbedtls_x509_crt* certificate) {
  PkiCertificate out;
  out.name = mbed::subject_part(certificate, mbed::kCommonName);
  out.names = mbed::alternative_names(certificate, mbed::kNameDns);
  const std::vector<std::string> addresses = address_names(certificate);
  out.names.insert(out.names.end(), addresses.begin(), addresses.end());
  out.role = mbed::role(certificate);
  char issuer[512];
  if (mbedtls_x509_dn_gets(issuer, sizeof issuer, &certificate->issuer) > 0) out.issuer = issuer;
  out.from = time_text(certificate->valid_from);
  out.until = time_text(certificate->valid_to);
  std::array<unsigned char, 32> hash{};
  if (mbedtls_md(mbedtls_md_info_from_type(MBEDTLS_MD_SHA256), certificate->raw.p, certificate->raw.len, hash.data()) ==
      0)
    out.fingerprint = to_hex({reinterpret_cast<const char*>(hash.data()), hash.size()});
  return out;
}

/// The parts of a PEM text for this node.
struct Bundle {
  const mbedtls_x509_crt* leaf = nullptr;
  std::string chain;        // PEM: the leaf, then the intermediate certificates
  std::string authorities;  // PEM
};

/// Sorts the certificates. The leaf is the first one that belongs to `key`; authorities are issued by themselves.
Result<Bundle> sort(mbed::Certificates& certificates, mbed::Key& key, mbed::Generator& generator) {
  Bundle out;
  std::string intermediates;
  for (mbedtls_x509_crt* c = certificates.get(); c; c = c->next) {
    PH_ASSIGN(const std::string pem, to_pem(c));
    if (!out.leaf && mbed::check_pair(c, key.get(), generator) == 0) {
      out.leaf = c;
      out.chain = pem;
    } else {
      (same(c->issuer_raw, c->subject_raw) ? out.authorities : intermediates) += pem;
    }
  }
  out.chain += intermediates;
  return out;
}

/// Fails if a certificate of `present` is missing in `next`.
Result<> keeps_authorities(const std::string& present, const std::string& next) {
  mbed::Certificates before;
  mbed::Certificates after;
  PH_TRY(parse(present, before));
  PH_TRY(parse(next, after));
  for (const mbedtls_x509_crt* old = before.get(); old; old = old->next) {
    bool found = false;
    for (const mbedtls_x509_crt* c = after.get(); c && !found; c = c->next) found = same(c->raw, old->raw);
    if (!found)
      return fail(pki_errors::other_authority,
                  "the node now trusts \"" + mbed::subject_part(old, mbed::kCommonName) +
                      "\", which is not among the given authorities. Peers with its certificates would be refused");
  }
  return {};
}

Result<> check_trust(const Bundle& bundle, const std::string& authorities, const std::string& node) {
  mbed::Certificates chain;
  mbed::Certificates trusted;
  PH_TRY(parse(bundle.chain, chain));
  PH_TRY(parse(authorities, trusted));
  uint32_t flags = 0;
  if (mbedtls_x509_crt_verify(chain.get(), trusted.get(), nullptr, nullptr, &flags, nullptr, nullptr) != 0) {
    char text[512];
    std::string reasons = mbedtls_x509_crt_verify_info(text, sizeof text, "", flags) > 0 ? text : "not verified";
    std::ranges::replace(reasons, '\n', ' ');
    return fail(pki_errors::untrusted, reasons);
  }
  const PkiCertificate shown = describe(bundle.leaf);
  if (shown.name != node)
    return fail(pki_errors::untrusted, "its name is \"" + shown.name + "\", but node.name is \"" + node + "\"");
  if (shown.role == port::CertificateRole::client)
    return fail(pki_errors::untrusted, "its role is client; a node needs a certificate with the role node");
  return {};
}

}  // namespace

bool pki_renewal_waits(const PkiPlace& place) {
  return exists(place.key + std::string(kRenewed));
}

Result<PkiRequested> pki_request(const PkiPlace& place, const std::vector<std::string>& dns,
                                 const std::vector<std::string>& ip, bool renew, std::optional<KeyType> key_type) {
  PH_ASSIGN(const std::string directory, directory_of(place));
  const bool complete = exists(place.key) && exists(place.certificate);
  if (complete && !renew)
    return fail(pki_errors::has_key, place.key +
                                         " has a certificate; --renew makes a new key, which replaces the old "
                                         "one when its certificate is installed");
  PkiRequested out;
  out.key_file = complete ? place.key + std::string(kRenewed) : place.key;
  mbed::Generator generator;
  mbed::Key key;
  if (exists(out.key_file)) {
    if (const auto read = read_key(out.key_file, key, generator); !read)
      return fail(pki_errors::failed, read.error().detail);
    if (key_type && *key_type != key_type_of(key.get()))
      return fail(pki_errors::exists, out.key_file +
                                          " has another type, and waits for its certificate; install one, "
                                          "and then use --renew");
  } else {
    mbed::Key old;
    const bool has_old = complete && read_key(place.key, old, generator);
    PH_TRY(make_key(key.get(), generator, key_type.value_or(has_old ? key_type_of(old.get()) : KeyType::elliptic)));
    out.created = true;
  }
  PkiRequest names{place.node, dns, ip};
  if (complete && dns.empty() && ip.empty()) {  // peers may reach the node only by the names of the old certificate
    mbed::Certificates present;
    PH_ASSIGN(const std::string pem, read_small(place.certificate));
    PH_TRY(parse(pem, present));
    names.dns = mbed::alternative_names(present.get(), mbed::kNameDns);
    std::erase(names.dns, mbed::subject_part(present.get(), mbed::kCommonName));  // node.name may have changed
    names.ip = address_names(present.get());
  }
  PH_ASSIGN(out.request, write_request(names, key.get(), generator));
  if (!out.created) return out;
  PH_TRY(create_directory(directory));
  std::array<unsigned char, kPkiPemMax> pem{};
  if (int code = mbedtls_pk_write_key_pem(key.get(), pem.data(), pem.size())) return pki_failed("key", code);
  auto written = create_file(directory, out.key_file, reinterpret_cast<const char*>(pem.data()), 0640);
  mbedtls_platform_zeroize(pem.data(), pem.size());
  PH_TRY(written);
  PH_TRY(PosixFiles().sync_directory(directory));
  return out;
}

Result<PkiCertificate> pki_install(const PkiPlace& place, std::string_view pem, bool replace_authorities,
                                   const std::function<Result<>(const PkiAccepts&)>& last_check) {
  PH_ASSIGN(const std::string directory, directory_of(place));
  mbed::Generator generator;
  mbed::Certificates certificates;
  PH_TRY(parse(pem, certificates));
  Bundle bundle;
  std::string key_file;
  for (const std::string& candidate : {place.key + std::string(kRenewed), place.key}) {
    if (bundle.leaf || !exists(candidate)) continue;
    mbed::Key key;
    if (const auto read = read_key(candidate, key, generator); !read)
      return fail(pki_errors::failed, read.error().detail);
    PH_ASSIGN(bundle, sort(certificates, key, generator));
    key_file = candidate;
  }
  if (!bundle.leaf)
    return fail(pki_errors::wrong_key, "no given certificate belongs to " + place.key +
                                           "; `posthouse pki request` prints the request for one");
  std::string authorities = bundle.authorities;
  if (exists(place.ca)) {
    PH_ASSIGN(const std::string present, read_small(place.ca));
    if (authorities.empty())
      authorities = present;
    else if (!replace_authorities)
      PH_TRY(keeps_authorities(present, authorities));
  }
  if (authorities.empty())
    return fail(pki_errors::untrusted, "the certificate of the authority is missing: append it to the input");
  PH_TRY(check_trust(bundle, authorities, place.node));
  if (last_check)
    PH_TRY(last_check([&](const std::string& theirs) { return check_trust(bundle, theirs, place.node).has_value(); }));
  Contents next;
  next[fs::path(place.ca).filename()] = authorities;
  next[fs::path(place.certificate).filename()] = bundle.chain;
  PH_ASSIGN(next[fs::path(place.key).filename()], read_small(key_file));
  PH_TRY(replace_together(directory, next));
  if (key_file != place.key) (void)::unlink(key_file.c_str());
  return describe(bundle.leaf);
}

Result<PkiCertificate> pki_read(std::string_view pem) {
  mbed::Certificates certificates;
  PH_TRY(parse(pem, certificates));
  return describe(certificates.get());
}

namespace {

std::string_view role_text(port::CertificateRole role) {
  if (role == port::CertificateRole::none) return "none";
  if (role == port::CertificateRole::edge) return "edge";
  return role == port::CertificateRole::node ? "node" : "client";
}

}  // namespace

std::string to_text(const PkiCertificate& c) {
  return fmt::format(
      "name:         {}\nvalid for:    {}\nrole:         {}\nissuer:       {}\nvalid from:   {}\nvalid until:  {}\n"
      "fingerprint:  SHA256 {}\n",
      c.name, fmt::join(c.names, ", "), role_text(c.role), c.issuer, c.from, c.until, c.fingerprint);
}

boost::json::object to_document(const PkiCertificate& c) {
  boost::json::array names;
  for (const std::string& name : c.names) names.emplace_back(name);
  return {{"schema", 1},        {"name", c.name},       {"names", std::move(names)}, {"role", role_text(c.role)},
          {"issuer", c.issuer}, {"valid_from", c.from}, {"valid_until", c.until},    {"fingerprint", c.fingerprint}};
}

}  // namespace ph::io
