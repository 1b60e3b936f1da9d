// The file with the Record of a node. It is not in LevelDB, because the appliance's firewall reads it while the node
// runs, and because a backup must not restore it. These functions block.
#pragma once

#include "core/members/records.h"
#include "port/files.h"

namespace ph::members {

/// Returns an empty record if there is no file. Errors: file.*, members.invalid.
Result<Record> read_record(port::Files& files, const std::string& data_dir);
/// Replaces the file atomically and durably. Errors: file.*
Result<> write_record(port::Files& files, const std::string& data_dir, const Record& record);

}  // namespace ph::members
