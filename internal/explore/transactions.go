package explore

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// InjectTransaction implements [inject.Injector].
func (r *Run) InjectTransaction(ctx context.Context) (end func(commit bool) inject.CommitFault) {
	r.noteContext(ctx)
	tx, f := r.beginTransaction(callOf(ctx))
	if f != nil {
		r.noteRequest(tx.function)
	}
	if f != nil && f.kind == beginsLate {
		r.noteFault(tx.parent)
		r.pauseUntil(ctx, func() bool { return false })
	}
	return func(commit bool) inject.CommitFault {
		defer r.releaseClaim(f)
		injected := inject.NoFault
		if commit && f != nil {
			injected = commitFaults[f.kind]
		}
		r.endTransaction(tx, commit, injected == inject.NoFault)
		if injected != inject.NoFault {
			r.noteFault(tx.parent)
		} else if commit {
			r.noteSuccess(tx.function)
		}
		return injected
	}
}

var commitFaults = map[*kind]inject.CommitFault{
	commitConflicts:   inject.Conflict,
	commitFails:       inject.Refused,
	commitUnconfirmed: inject.Unconfirmed,
}

func (r *Run) beginTransaction(parent *call) (*transaction, *fault) {
	tx := &transaction{}
	if parent == nil {
		tx.function = nameElement(userFunction())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return tx, nil
	}
	tx.step = r.newStep(parent, "transaction "+tx.function, r.cluster.Now())
	r.transactions = append(r.transactions, tx)
	if parent != nil {
		parent.open++
	}
	return tx, r.claimLocked(tx.key)
}

func (r *Run) endTransaction(tx *transaction, commit, tell bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tx.ended = r.cluster.Now()
	tx.committed = commit
	who := tx.function
	if tx.parent != nil {
		tx.parent.open--
		who = actor(tx.parent)
	}
	switch {
	case !tell:
	case commit:
		r.tellLocked("%s commits", who)
	default:
		r.tellLocked("%s rolls back", who)
	}
}
