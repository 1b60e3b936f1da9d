// The XML documents with which S3 servers answer: errors, and pages of ListObjectsV2. Pure.
//
// Both have a fixed depth, and no attributes below their root, so a search for tags reads them.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"

namespace ph::s3 {

/// Returns the text of the first element with this name, such as the Code of an error; empty if there is none.
std::string element_text(ByteView document, ByteView name);

struct Listing {
  struct Object {
    std::string key;
    std::string modified;  // RFC 3339
  };
  std::vector<Object> objects;
  std::vector<std::string> folders;  // each with the prefix before it, and a '/' at its end
  std::string next;                  // the token of the next page; empty: this is the last one
};

/// Returns nullopt unless the document is a whole page. Any other text would look like an empty bucket.
std::optional<Listing> parse_listing(ByteView document);

}  // namespace ph::s3
