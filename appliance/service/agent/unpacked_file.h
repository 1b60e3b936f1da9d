// UnpackedFile: the content of a gzip or zstd file, as a file without a name that the SourceReader can read. The
// content is never written to disk, because it is not masked yet.
//
// Decompression only goes forward, so each reader of a file gets a *lane*: a decompressor with its latest output. All
// files share one pool of lanes with a limit of memory. A reader that has lost its lane begins at the start again.
#pragma once

#include <list>
#include <memory>
#include <string>

#include "port/files.h"
#include "store/chunk/compressor.h"

namespace ph::agent {

class UnpackedFile final : public port::File {
 public:
  struct Lane {
    const UnpackedFile* file = nullptr;
    std::unique_ptr<StreamDecompressor> decompressor;
    uint64_t consumed = 0;  // bytes of the compressed file
    uint64_t first = 0;     // position of `output`
    std::string output{};
    bool whole = false;     // the output ends with a member
    bool damaged = false;   // no more output follows
    uint64_t line_end = 0;  // position behind the last newline so far
  };
  using Lanes = std::list<Lane>;  // most recently used first

  enum class End : uint8_t {
    whole,
    damaged,  // or cut, or not written completely yet
    beyond_limit,
  };

  /// Reads the first bytes, as far as they are intact. Errors: file.*, compression.no_memory.
  static Result<std::shared_ptr<UnpackedFile>> open(std::unique_ptr<port::File> packed, chunk::Compression how,
                                                    std::shared_ptr<Lanes> lanes);
  ~UnpackedFile() override;

  /// Returns the first kPrefixMax bytes.
  ByteView prefix() const { return prefix_; }
  port::File& packed() { return *packed_; }
  /// Decompresses the file up to about `bytes_max`, to find the size for stat(). Unless the file is whole, its content
  /// ends with the last complete line, because a mask might not match the beginning of a secret.
  Result<End> measure(uint64_t bytes_max);

  Result<size_t> read_at(uint64_t offset, char* into, size_t size) override;
  Result<port::FileStat> stat() override { return stat_; }
  Result<> write_at(uint64_t, ByteView) override { return fail(port::file_errors::denied, "a compressed rotation"); }
  Result<> truncate(uint64_t) override { return write_at(0, {}); }
  Result<> sync() override { return packed_->sync(); }
  /// A complete compressed file gets no further lines.
  port::Lease take_lease() override { return port::Lease::granted; }
  bool lease_intact() override { return true; }
  void release_lease() override {}

 private:
  UnpackedFile() = default;
  Result<Lane*> advance(uint64_t first, uint64_t last);
  Result<> unpack(Lane& lane, uint64_t first, uint64_t last);
  void add_lane();

  std::unique_ptr<port::File> packed_;
  chunk::Compression how_ = chunk::Compression::gzip;
  std::shared_ptr<Lanes> lanes_;
  port::FileStat stat_;
  std::string prefix_;
  uint64_t lanes_begun_ = 0;
  bool large_window_ = false;  // as of `zstd --long=30`
};

}  // namespace ph::agent
