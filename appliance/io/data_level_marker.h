// The marker of the data level (base/data_level.h), in the directory of the store.
//
// A program that knows no marker must stop at a higher level without changing a byte. Each of its commands opens
// LevelDB first, which reads the name of its manifest from the file CURRENT. The marker therefore takes the place of
// that file. One rename changes the level and locks such programs out, also while the store is open.
//
//   CURRENT          "CURRENT/ the data level is 0.5.0, and older releases cannot open this directory\n". As a path it
//                    fails with ENOTDIR, and the old program prints it. A missing manifest would count as damage.
//                    In a raised directory, two lines follow: "It was last finalized with 0.4.0\n", which
//                    DataLevel::earlier lacks, and "The rules that delete data wait for finalize.\n"
//   CURRENT.leveldb  the name of the manifest; LevelEnv redirects LevelDB to it
//   LOG/, LOG.old    a directory and a file, so that LevelDB can neither rotate nor create its text log, which it does
//                    before it reads CURRENT. The text log is LOG.leveldb
//
// The beginning of the marker, up to the comma, and the last line of a raised directory must keep their form in all
// releases. By that line, the previous release lets all rules that delete data wait after a rollback.
#pragma once

#include <string>

#include "base/data_level.h"
#include "base/result.h"

namespace ph::io {

/// Returns DataLevel::earlier if the store has no marker, or does not exist. Needs no lock.
/// Errors: store.newer_version, store.damaged, store.failed.
Result<DataLevel> read_data_level(const std::string& directory);

/// After a crash or an error, the store has either its previous level or this one. Requires the lock of the store, and
/// that LevelDB is not being opened, because only then it writes CURRENT. Errors: file.*, those of read_data_level().
Result<> write_data_level(const std::string& directory, DataLevel level);

/// Returns the place of a file that LevelDB names. Errors: those of read_data_level().
Result<std::string> leveldb_path(const std::string& path);

}  // namespace ph::io
