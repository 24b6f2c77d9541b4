package launcher

import (
	"errors"
	"os"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
)

// loopbackAddress replaces the API listener's address while the node joins. The listener cannot be
// omitted, because it also declares the Raft port.
const loopbackAddress = `"127.0.0.1:0"`

// serverConfig holds the settings that the launcher takes from config.hcl.
type serverConfig struct {
	// joinText is the configuration with the API listener on loopbackAddress.
	joinText string
	// address, certFile and keyFile belong to the API listener, which is the first TCP listener.
	address, certFile, keyFile string
	// socket is the path of the Unix listener.
	socket  string
	dataDir string
	// caFile and serverName verify the other nodes.
	caFile, serverName string
}

func readConfig(path string) (serverConfig, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return serverConfig{}, err
	}
	file, err := hcl.ParseBytes(text)
	if err != nil {
		return serverConfig{}, err
	}
	var c serverConfig
	tcp := findFirst(file.Node, "listener", "tcp")
	raft := findFirst(file.Node, "storage", "raft")
	retryJoin := findFirst(raft, "retry_join")
	address := findFirst(tcp, "address")
	for setting, node := range map[*string]ast.Node{
		&c.address:    address,
		&c.certFile:   findFirst(tcp, "tls_cert_file"),
		&c.keyFile:    findFirst(tcp, "tls_key_file"),
		&c.socket:     findFirst(findFirst(file.Node, "listener", "unix"), "address"),
		&c.dataDir:    findFirst(raft, "path"),
		&c.caFile:     findFirst(retryJoin, "leader_ca_cert_file"),
		&c.serverName: findFirst(retryJoin, "leader_tls_servername"),
	} {
		if literal, ok := node.(*ast.LiteralType); !ok || hcl.DecodeObject(setting, literal) != nil {
			return c, errors.New("a listener or storage setting is missing; only the controller may write this file")
		}
	}
	token := address.(*ast.LiteralType).Token
	c.joinText = string(text[:token.Pos.Offset]) + loopbackAddress + string(text[token.Pos.Offset+len(token.Text):])
	return c, nil
}

// findFirst returns the value of the first block or setting in parent that has the given keys, or nil.
func findFirst(parent ast.Node, keys ...string) ast.Node {
	if block, ok := parent.(*ast.ObjectType); ok {
		parent = block.List
	}
	list, ok := parent.(*ast.ObjectList)
	if !ok {
		return nil
	}
	if items := list.Filter(keys...).Items; len(items) > 0 {
		return items[0].Val
	}
	return nil
}
