// The data partition holds everything that the machine keeps over updates. The initrd runs this code in the verified
// root if the partition is missing or encrypted: at the first start, after `posthouse reset all`, and at each start of
// an encrypted machine.
//
// The TPM unseals the key of an encrypted partition if the image's key signed the value of PCR 11, so that each signed
// version opens it, and if PCR 12 is zero, so that no start with a changed kernel command line does. A second key, the
// recovery key, is for the administrator.
//
// The label of the partition is its state. sfdisk changes a label in one write; the start after a power cut continues.
//   posthouse-data    complete
//   posthouse-erase   incomplete, or to be deleted: the next start destroys its keys and makes a new partition
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "host/update/disk.h"

namespace ph::update {

namespace data_errors {
inline constexpr ErrorCode no_tpm{"data.no_tpm"};
inline constexpr ErrorCode no_policy{"data.no_signed_policy"};
inline constexpr ErrorCode locked{"data.locked"};
}  // namespace data_errors

inline constexpr std::string_view kDataLabel = "posthouse-data", kEraseLabel = "posthouse-erase";
inline constexpr uint64_t kLuksHeaderBytes = 16ULL << 20;  // systemd-repart puts the data behind these

struct DataOptions {
  std::function<bool()> encrypt;  // called if a partition has to be made
  std::string recovery_key_file;  // path in the file system of the partition, readable for administrators
};

/// Makes or unlocks the data partition of the disk, so that /dev/posthouse/data appears. If the machine cannot encrypt
/// a new partition, the partition is not encrypted, and the reason is returned; otherwise the text is empty.
Result<std::string> open_data_partition(const std::string& disk, const DataOptions& options);

/// Lets the TPM of this machine unlock an encrypted partition, instead of the TPM that did so far.
Result<> seal_with_recovery_key(const std::string& device, std::string_view key);

/// Makes the next start destroy the data partition and its keys, and make a new one.
Result<> erase_at_next_start(const std::string& disk);

/// Returns whether the data begin like those of an encrypted partition (LUKS).
Result<bool> is_encrypted(const Region& region);

/// Overwrites the start of an encrypted partition, which contains all its keys.
Result<> destroy_keys(const Region& region);

}  // namespace ph::update
