// Any block is a header, the end of an archive, or refused; a header that is written again is the same.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/result.h"
#include "codec/tar/tar.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  for (const tar::File& file : tar::read_files(bytes).value_or(std::vector<tar::File>()))
    PH_ASSERT(tar::is_archive(bytes) && file.bytes.size() < size, "files are parts of an archive");
  const auto entry = tar::parse_header(bytes);
  if (!entry || !*entry || (*entry)->size >= 1ULL << 33 || (*entry)->modified >= 1ULL << 33) return 0;
  const auto again = tar::parse_header(tar::header(**entry));
  PH_ASSERT(again && *again && (*again)->name == (*entry)->name && (*again)->size == (*entry)->size,
            "a header comes back");
  return 0;
}
