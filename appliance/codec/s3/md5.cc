#include "codec/s3/md5.h"

#include <openssl/md5.h>

namespace ph::s3 {

// The EVP function that replaces MD5() fails if the system's policy forbids MD5 for signatures.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
std::string md5(ByteView bytes) {
  std::string digest(MD5_DIGEST_LENGTH, '\0');
  MD5(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
      reinterpret_cast<unsigned char*>(digest.data()));
  return digest;
}
#pragma GCC diagnostic pop

}  // namespace ph::s3
