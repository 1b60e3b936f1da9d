#include "codec/tar/tar.h"

#include <algorithm>

#include "base/printable.h"

namespace ph::tar {
namespace {

struct Place {
  size_t at, size;
};
constexpr Place kName{0, 100}, kMode{100, 8}, kUser{108, 8}, kGroup{116, 8}, kSize{124, 12}, kTime{136, 12};
constexpr Place kChecksum{148, 8}, kType{156, 1}, kMagic{257, 8}, kPrefix{345, 155};
constexpr ByteView kUstar("ustar\00000", 8);

/// Writes octal digits and a NUL.
void put_octal(std::string& block, Place place, uint64_t value) {
  for (size_t i = place.size - 1; i-- > 0; value >>= 3) block[place.at + i] = static_cast<char>('0' + (value & 7));
}

std::optional<uint64_t> get_octal(ByteView block, Place place) {
  uint64_t value = 0;
  bool any = false;
  for (const char c : block.substr(place.at, place.size)) {
    if (c == '\0' || c == ' ') {
      if (any) break;
      continue;
    }
    if (c < '0' || c > '7') return std::nullopt;
    value = value << 3 | static_cast<uint64_t>(c - '0');
    any = true;
  }
  return any ? std::optional(value) : std::nullopt;
}

std::string get_text(ByteView block, Place place) {
  const ByteView field = block.substr(place.at, place.size);
  return std::string(field.substr(0, field.find('\0')));
}

/// The sum of all bytes, with spaces in the place of the sum itself.
uint64_t checksum(ByteView block) {
  uint64_t sum = ' ' * kChecksum.size;
  for (size_t i = 0; i < block.size(); ++i)
    if (i < kChecksum.at || i >= kChecksum.at + kChecksum.size) sum += static_cast<unsigned char>(block[i]);
  return sum;
}

}  // namespace

std::string header(const Entry& entry) {
  std::string block(kBlock, '\0');
  std::copy_n(entry.name.begin(), std::min(entry.name.size(), kNameMax), block.begin());
  put_octal(block, kMode, entry.mode);
  put_octal(block, kUser, 0);
  put_octal(block, kGroup, 0);
  put_octal(block, kSize, entry.size);
  put_octal(block, kTime, entry.modified);
  block[kType.at] = '0';
  std::ranges::copy(kUstar, block.begin() + kMagic.at);
  put_octal(block, {kChecksum.at, kChecksum.size - 1}, checksum(block));
  block[kChecksum.at + kChecksum.size - 1] = ' ';
  return block;
}

std::string end() {
  return std::string(2 * kBlock, '\0');
}

Result<std::optional<Entry>> parse_header(ByteView block) {
  if (block.size() != kBlock) return fail(errors::malformed, "the archive ends within an entry");
  if (block.find_first_not_of('\0') == block.npos) return std::nullopt;
  const auto sum = get_octal(block, kChecksum), size = get_octal(block, kSize), mode = get_octal(block, kMode);
  if (sum != checksum(block) || !size || !mode)
    return fail(errors::malformed, "this is not an archive, or it is damaged");
  if (block[kType.at] != '0' && block[kType.at] != '\0')
    return fail(errors::malformed, "an entry is not a regular file");
  return Entry{.name = get_text(block, kName),
               .size = *size,
               .mode = static_cast<uint32_t>(*mode & 07777),
               .modified = get_octal(block, kTime).value_or(0)};
}

bool is_archive(ByteView bytes) {
  // `tar -c` writes only zeros if none of its files exists.
  return bytes.starts_with(end()) ||
         (bytes.size() >= kBlock && get_octal(bytes, kChecksum) == checksum(bytes.substr(0, kBlock)));
}

Result<std::vector<File>> read_files(ByteView archive) {
  std::vector<File> out;
  while (archive.size() >= kBlock) {
    const ByteView block = archive.substr(0, kBlock);
    archive.remove_prefix(kBlock);
    if (block.find_first_not_of('\0') == block.npos) return out;
    const auto size = get_octal(block, kSize);
    if (get_octal(block, kChecksum) != checksum(block) || !size || *size + padding(*size) > archive.size()) break;
    std::string name = get_text(block, kName);
    if (block.substr(kMagic.at, kMagic.size) == kUstar && block[kPrefix.at] != '\0')
      name.insert(0, get_text(block, kPrefix) + "/");
    const char type = block[kType.at];
    if (type == '0' || type == '\0')
      out.push_back({std::move(name), archive.substr(0, *size)});
    else if (type == 'L')
      return fail(errors::malformed, "a path in the archive has more than 100 bytes");
    else if (!ByteView("5xg").contains(type))
      return fail(errors::malformed, printable(name) + " is not a regular file; `tar -h` follows links");
    archive.remove_prefix(*size + padding(*size));
  }
  return fail(errors::malformed, "the archive is damaged or incomplete");
}

}  // namespace ph::tar
