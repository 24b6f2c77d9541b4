package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	metadataFile = "meta.json"
	// stateFile is a sequence of length-prefixed StorageEntry messages. Their keys are not encrypted.
	stateFile = "state.bin"
	// wrappedRootKeyPath holds a BlobInfo message with the root key, encrypted by the seal.
	wrappedRootKeyPath = "core/hsm/barrier-unseal-keys"
	// maxEntryBytes is far above OpenBao's default limit of 1 MiB.
	maxEntryBytes = 64 << 20
)

// Protocol buffer field numbers in OpenBao's Raft storage and in go-kms-wrapping.
const (
	fieldEntryKey     protowire.Number = 1
	fieldEntryValue   protowire.Number = 2
	fieldBlobKeyInfo  protowire.Number = 5
	fieldKeyInfoKeyID protowire.Number = 3
)

// ReadSealKeyID returns the ID of the seal key that is needed to unseal a snapshot, or an empty string
// if the seal records none. No OpenBao API reports this ID.
func ReadSealKeyID(archive io.ReadSeeker) (string, error) {
	id := ""
	err := WalkEntries(archive, func(key string, entry []byte) {
		if key == wrappedRootKeyPath {
			id = parseKeyID(findField(entry, fieldEntryValue))
		}
	})
	return id, err
}

// readSealKeyIDs returns the result of ReadSealKeyID and, if it differs, the ID of the key that encrypts
// the archive's checksums. OpenBao uses the seal's current key for those even before it has rewrapped
// the root key, so a snapshot from the middle of a rotation needs both keys.
func readSealKeyIDs(archive io.ReadSeeker) (id, additionalID string, err error) {
	if id, err = ReadSealKeyID(archive); err != nil {
		return "", "", err
	}
	file, err := openArchiveFile(archive, sealedChecksumsFile)
	if err != nil {
		return "", "", err
	}
	checksums, err := io.ReadAll(io.LimitReader(file, maxEntryBytes))
	if err != nil {
		return "", "", fmt.Errorf("reading %s: %w", sealedChecksumsFile, err)
	}
	if checksumsID := parseKeyID(checksums); checksumsID != id {
		additionalID = checksumsID
	}
	return id, additionalID, nil
}

// parseKeyID returns the ID of the seal key in a BlobInfo message.
func parseKeyID(blob []byte) string {
	return string(findField(findField(blob, fieldBlobKeyInfo), fieldKeyInfoKeyID))
}

// WalkEntries calls visit with the key and the encoded message of each storage entry in a snapshot.
func WalkEntries(archive io.ReadSeeker, visit func(key string, entry []byte)) error {
	state, err := openArchiveFile(archive, stateFile)
	if err != nil {
		return err
	}
	for reader := bufio.NewReader(state); ; {
		size, err := binary.ReadUvarint(reader)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("reading %s: %w", stateFile, err)
		case size > maxEntryBytes:
			return fmt.Errorf("%s contains an oversized entry of %d bytes", stateFile, size)
		}
		entry := make([]byte, size)
		if _, err := io.ReadFull(reader, entry); err != nil {
			return fmt.Errorf("reading %s: %w", stateFile, err)
		}
		visit(string(findField(entry, fieldEntryKey)), entry)
	}
}

// Filter returns a snapshot with only the storage entries that keep accepts. It has no sealed
// checksums, so OpenBao restores it only through sys/storage/raft/snapshot-force.
func Filter(archive io.ReadSeeker, keep func(key string) bool) ([]byte, error) {
	var state []byte
	err := WalkEntries(archive, func(key string, entry []byte) {
		if keep(key) {
			state = protowire.AppendBytes(state, entry)
		}
	})
	if err != nil {
		return nil, err
	}
	file, err := openArchiveFile(archive, metadataFile)
	if err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	if err := json.NewDecoder(file).Decode(&fields); err != nil || fields == nil {
		return nil, fmt.Errorf("%w: %s is not a JSON object", errNotArchive, metadataFile)
	}
	fields["Size"] = json.RawMessage(strconv.Itoa(len(state)))
	metadata, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	return encodeArchive(metadata, state)
}

func encodeArchive(metadata, state []byte) ([]byte, error) {
	checksums := fmt.Appendf(nil, "%x  %s\n%x  %s\n", sha256.Sum256(metadata), metadataFile, sha256.Sum256(state), stateFile)
	var buffer bytes.Buffer
	zipped := gzip.NewWriter(&buffer)
	archive := tar.NewWriter(zipped)
	for _, file := range []struct {
		name    string
		content []byte
	}{{metadataFile, metadata}, {stateFile, state}, {checksumsFile, checksums}} {
		if err := archive.WriteHeader(&tar.Header{Name: file.name, Mode: 0o600, Size: int64(len(file.content))}); err != nil {
			return nil, err
		}
		if _, err := archive.Write(file.content); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), zipped.Close())
	return buffer.Bytes(), err
}

func openArchiveFile(archive io.ReadSeeker, name string) (io.Reader, error) {
	if _, err := archive.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	zipped, err := gzip.NewReader(archive)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotArchive, err)
	}
	for files := tar.NewReader(zipped); ; {
		header, err := files.Next()
		if err != nil {
			return nil, fmt.Errorf("looking for %s: %w", name, err)
		}
		if header.Name == name {
			return files, nil
		}
	}
}

// findField returns a length-delimited field of a protocol buffer message, or nil.
func findField(message []byte, field protowire.Number) []byte {
	for {
		number, wireType, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == field && wireType == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			return value
		}
		message = message[size:]
	}
}
