// Paths of the HTTP API that show the files of a receiver. Consumers remove the chunks that they have read, so the
// closed chunks on disk are their backlog.
//
//   GET /api/v5/receiver/categories
//   GET /api/v5/receiver/categories/<category>/chunks
// Directories are read in a job, so neither the loop nor a commit waits for them. Symbolic links are not followed.
#pragma once

#include <functional>
#include <string>

#include "port/crypto.h"
#include "port/files.h"
#include "service/http/router.h"

namespace ph::dashboard {

/// `directory` returns the setting receiver.dir; empty: there is none.
void add_category_routes(http::Router& router, port::Loop& loop, port::JobPool& jobs, port::Files& files,
                         const std::function<std::string()>& directory);

}  // namespace ph::dashboard
