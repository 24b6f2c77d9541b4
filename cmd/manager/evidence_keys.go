package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/provider/kms"
)

// keyCheckFlags selects how the evidence command checks the keys of the scanned objects.
type keyCheckFlags struct {
	metadataFiles, sockets []string

	// prepare sets at most one of these fields.
	metadata *evidence.TransitKey
	seeds    *evidence.Seeds
}

func addKeyCheckFlags(cmd *cobra.Command) *keyCheckFlags {
	k := &keyCheckFlags{}
	cmd.Flags().StringArrayVar(&k.sockets, "socket", nil,
		"`path` of a provider's KMS socket, to verify the data by decryption; can be repeated")
	cmd.Flags().StringArrayVar(&k.metadataFiles, "key-metadata", nil,
		"`file` with Transit key metadata to compare with the stored objects; can be repeated")
	return k
}

// prepare validates the flags, and configures the scan to collect seeds if they are needed.
func (k *keyCheckFlags) prepare(options *evidence.Options) (err error) {
	if len(k.sockets) > 0 && len(k.metadataFiles) > 0 {
		return cli.Exit(cli.ExitUsage, errors.New("--socket and --key-metadata are separate checks; specify one of them"))
	}
	if k.metadata, err = evidence.ReadTransitKey(k.metadataFiles); err != nil {
		return cli.Exit(cli.ExitUsage, fmt.Errorf("--key-metadata: %w", err))
	}
	if len(k.sockets) > 0 {
		k.seeds = evidence.NewSeeds(options.Names)
		options.OnEnvelope = k.seeds.Add
	}
	return nil
}

// checkKeys sets result.KeyCheck if a check was requested.
func (k *keyCheckFlags) checkKeys(ctx context.Context, result *evidence.Evidence, line *cli.Progress) error {
	if k.metadata != nil {
		result.CompareKey(k.metadata)
	}
	if k.seeds == nil {
		return nil
	}
	var clients []evidence.Decrypter
	for _, socket := range k.sockets {
		path, err := filepath.Abs(strings.TrimPrefix(socket, "unix://"))
		if err != nil {
			return err
		}
		client, err := kms.NewClient(path)
		if err != nil {
			return err
		}
		defer client.Close()
		clients = append(clients, client)
	}
	return result.DecryptSeeds(ctx, k.seeds, clients, func(done, total int) { line.Show("Decrypting seed %d of %d", done+1, total) })
}
