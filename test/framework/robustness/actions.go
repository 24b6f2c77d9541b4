package robustness

import (
	"context"
	"errors"
	"maps"
	"slices"
)

// errImpossible means that an action has done nothing, because the cluster is in another state. It does not
// fail the test.
var errImpossible = errors.New("the step is impossible")

// refusedError means that an action's command has failed or was interrupted. It does not fail the test. The
// result is empty if no single command was the cause.
type refusedError struct{ result }

func (refusedError) Error() string { return "the command has failed" }

// action is something that an administrator does.
type action struct {
	perform func(c *cluster, ctx context.Context, s Step) error
	// isCommand means that the product performs the action or approves it first. It must then be safe in
	// every state, with any slip and any fault.
	isCommand            bool
	usesNode, usesChoice bool
	// slips lists those that only some actions can have.
	slips []Slip
}

// recoverAction follows the product's advice until every verdict is positive. It also ends every history.
const recoverAction = "recover"

var actions = map[string]action{
	"install":            {perform: (*cluster).install, isCommand: true, usesNode: true, slips: []Slip{WrongNode, Outdated}},
	"install-all":        {perform: (*cluster).installAll, isCommand: true, slips: []Slip{Outdated}},
	"add-resource":       {perform: (*cluster).addResource, isCommand: true},
	"renew-certificates": {perform: (*cluster).renewCertificates},
	"replace-ca":         {perform: (*cluster).replaceCA},
	"remove-old-ca":      {perform: (*cluster).removeOldCA},
	"migrate-key":        {perform: (*cluster).migrateKey},
	"finish-migration":   {perform: (*cluster).finishMigration, isCommand: true, usesChoice: true},

	"admit-node":  {perform: (*cluster).admitNode},
	"join-node":   {perform: (*cluster).joinNode},
	"remove-node": {perform: (*cluster).removeNode, usesNode: true},
	"revoke-node": {perform: (*cluster).revokeNode, isCommand: true},

	"rotate":                   {perform: (*cluster).rotate},
	"await-rotation":           {perform: (*cluster).awaitRotation, isCommand: true},
	"rewrite":                  {perform: (*cluster).rewrite, isCommand: true},
	"raise-encryption-minimum": {perform: (*cluster).raiseEncryptionMinimum},
	"plan-retirement":          {perform: (*cluster).planRetirement, isCommand: true},
	"apply-retirement":         {perform: (*cluster).applyRetirement, isCommand: true, usesNode: true, slips: []Slip{Outdated}},
	"raise-decryption-minimum": {perform: (*cluster).raiseDecryptionMinimum, isCommand: true},
	"trim":                     {perform: (*cluster).trim, isCommand: true},

	"back-up-etcd":    {perform: (*cluster).backUpEtcd},
	"restore-etcd":    {perform: (*cluster).restoreEtcd, usesChoice: true},
	"restore-openbao": {perform: (*cluster).restoreOpenBao},

	"restore-old-openbao": {perform: (*cluster).restoreOldOpenBao, usesChoice: true},
	"re-create-key":       {perform: (*cluster).recreateKey},
	"lose-directory":      {perform: (*cluster).loseDirectory, usesNode: true, usesChoice: true, slips: []Slip{NoRestart}},
	"remove-old-tmpfiles": {perform: (*cluster).removeOldTmpfiles, usesNode: true},
	"restore-old-disk":    {perform: (*cluster).restoreOldDisk, usesNode: true},
	"reset-provider":      {perform: (*cluster).resetProvider, usesNode: true},
	"restart-api-server":  {perform: (*cluster).restartAPIServer, usesNode: true},
	"drop-flags":          {perform: (*cluster).dropFlags, usesNode: true},
	"lower-minimums":      {perform: (*cluster).lowerMinimums},
	"raise-minimum-early": {perform: (*cluster).raiseMinimumEarly},
	"retire-without-scan": {perform: (*cluster).retireWithoutScan, usesNode: true},

	recoverAction: {},
}

func listActions() []string { return slices.Sorted(maps.Keys(actions)) }

func (a action) listSlips() []Slip {
	slips := append([]Slip{Skipped, Repeated}, a.slips...)
	if a.isCommand {
		slips = append(slips, Interrupted)
	}
	return slips
}

// check converts the result of a command to that of an action.
func (r result) check() error {
	if r.exitCode != 0 {
		return refusedError{r}
	}
	return nil
}

// administer runs a command on the workstation.
func (c *cluster) administer(ctx context.Context, script string) error {
	return c.workstation.run(ctx, nil, script).check()
}
