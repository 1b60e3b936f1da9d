#include "io/tls/pbkdf2.h"

#include <gtest/gtest.h>
#include <openssl/evp.h>

namespace ph::io {
namespace {

TEST(Pbkdf2, equals_that_of_libcrypto_around_each_block_size) {
  for (const auto& [hash, reference] :
       {std::pair(port::Hash::sha256, EVP_sha256()), std::pair(port::Hash::sha512, EVP_sha512())}) {
    std::string password;
    for (int size = 0; size < 300; password += static_cast<char>(size++ * 37)) {
      const std::string salt(300 - size, '\xF1');
      const int iterations = 1 + size % 7;
      std::string expected(EVP_MD_get_size(reference), '\0');
      ASSERT_TRUE(PKCS5_PBKDF2_HMAC(password.data(), size, reinterpret_cast<const unsigned char*>(salt.data()),
                                    300 - size, iterations, reference, EVP_MD_get_size(reference),
                                    reinterpret_cast<unsigned char*>(expected.data())));
      EXPECT_EQ(derive_pbkdf2(hash, password, salt, iterations), expected) << size;
    }
  }
}

}  // namespace
}  // namespace ph::io
