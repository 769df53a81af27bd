// Seals and unseals with OpenBao's KMIP wrapper. Arguments: the endpoint, the key, the algorithm.
package main

import (
	"context"
	"log"
	"os"

	wrapping "github.com/openbao/go-kms-wrapping/v2"
	"github.com/openbao/go-kms-wrapping/wrappers/kmip/v2"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, seal := context.Background(), kmip.NewWrapper()
	must(seal.SetConfig(ctx, wrapping.WithConfigMap(map[string]string{
		"endpoint": os.Args[1], "kms_key_id": os.Args[2], "encrypt_alg": os.Args[3],
		"client_cert": "client.crt", "client_key": "client.key", "ca_cert": "ca.crt",
	})))
	if string(must(seal.Decrypt(ctx, must(seal.Encrypt(ctx, []byte("root key")))))) != "root key" {
		log.Fatal("another key came back")
	}
}
