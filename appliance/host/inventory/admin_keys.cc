#include "host/inventory/admin_keys.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "base/base64.h"
#include "base/saved_text.h"
#include "core/settings/system.h"
#include "host/helper/durable_file.h"
#include "host/inventory/inventory.h"
#include "io/config_file.h"
#include "io/tls/crypto.h"
#include "port/files.h"

namespace ph::host {
namespace {

std::string_view after_word(std::string_view line) {
  return without_blanks(line.substr(std::min(line.find(' '), line.size())));
}

Result<std::vector<std::string>> read_key_lines(const std::string& path) {
  PH_ASSIGN(const auto text, read_if_present(path, kKeyFileMax));
  return key_lines(text.value_or(""));
}

Result<> write_key_lines(const std::string& path, const std::vector<std::string>& lines) {
  std::string text;
  for (const std::string& line : lines) text += line + "\n";
  if (text.size() > kKeyFileMax) return fail(kBadSettingsFile, path + " would have more than 1 MiB");
  if (read_key_lines(path) == lines) return {};
  return replace_file(path, text, {0644, ::geteuid(), ::getegid()});
}

}  // namespace

std::vector<std::string> key_lines(std::string_view text) {
  std::vector<std::string> out;
  while (!text.empty())
    if (const auto line = without_blanks(take_line(text)); !line.empty() && line[0] != '#') out.emplace_back(line);
  return out;
}

std::string plain_key_line(std::string_view line) {
  std::string out(without_blanks(line));
  std::ranges::replace(out, '\t', ' ');
  if (const size_t gap = out.find(' '); gap != out.npos) out.replace(gap, out.find_first_not_of(' ', gap) - gap, " ");
  return out;
}

std::string key_fingerprint(std::string_view line) {
  const std::string_view rest = after_word(line);
  const auto key = security::base64_decode(rest.substr(0, rest.find_first_of(" \n")));
  if (!key || key->empty()) return {};
  std::string text = security::base64_encode(io::MbedCrypto().digest(port::Hash::sha256, *key));
  std::erase(text, '=');
  return "SHA256:" + text;
}

std::string without_barred_keys(std::string_view keys, std::string_view removed) {
  const std::vector<std::string> barred = key_lines(removed);
  std::string out;
  for (const std::string& line : key_lines(keys))
    if (std::ranges::count(barred, key_fingerprint(line)) == 0) out += line + "\n";
  return out;
}

Result<AdminKeys> AdminKeys::open(const std::string& root) {
  AdminKeys out;
  out.root_ = root;
  const std::string lock = root + std::string(kLocalKeys) + ".lock";
  out.lock_ = Descriptor(::open(lock.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!out.lock_.open() || ::flock(out.lock_.get(), LOCK_EX) != 0)
    return fail_errno(port::file_errors::failed, lock, errno);
  PH_ASSIGN(out.local_, read_key_lines(root + std::string(kLocalKeys)));
  PH_ASSIGN(out.removed_, read_key_lines(root + std::string(kRemovedKeys)));
  return out;
}

std::vector<AdminKey> AdminKeys::valid() const {
  return valid(io::read_config_text(root_ + std::string(kConfiguration)).value_or(""));
}

std::vector<AdminKey> AdminKeys::valid(std::string_view configuration) const {
  std::vector<AdminKey> out;
  const auto append = [&](const std::vector<std::string>& lines, bool configured) {
    for (const std::string& line : lines)
      if (const std::string id = key_fingerprint(line);
          !is_barred(id) && std::ranges::count(out, id, &AdminKey::fingerprint) == 0)
        out.push_back({line, id, std::string(after_word(after_word(line))), configured});
  };
  if (const auto system = settings::parse_system(configuration)) append(system->admin_keys, true);
  append(local_, false);
  return out;
}

bool AdminKeys::is_barred(const std::string& fingerprint) const {
  return std::ranges::count(removed_, fingerprint) > 0;
}

void AdminKeys::add(const std::string& line) {
  const std::string fingerprint = key_fingerprint(line);
  std::erase(removed_, fingerprint);
  drop(fingerprint);
  local_.push_back(line);
}

void AdminKeys::drop(const std::string& fingerprint) {
  std::erase_if(local_, [&](const std::string& line) { return key_fingerprint(line) == fingerprint; });
}

void AdminKeys::bar(const std::string& fingerprint) {
  drop(fingerprint);
  if (!is_barred(fingerprint)) removed_.push_back(fingerprint);
}

void AdminKeys::bar_unless_valid(const std::string& fingerprint) {
  if (std::ranges::count(valid(), fingerprint, &AdminKey::fingerprint) == 0) bar(fingerprint);
}

Result<> AdminKeys::save() const {
  PH_TRY(write_key_lines(root_ + std::string(kRemovedKeys), removed_));
  return write_key_lines(root_ + std::string(kLocalKeys), local_);
}

}  // namespace ph::host
