package transport

import (
	"net/http"

	"github.com/snipdb/snipdb/fsm/command"
)

// AppliedStatus is the status of each outcome that changed the state. apierr.Refusal gives the others a code.
var AppliedStatus = map[command.Outcome]int{
	command.Outcome_CREATED: http.StatusCreated,
	command.Outcome_UPDATED: http.StatusOK,
	command.Outcome_DELETED: http.StatusNoContent,
	command.Outcome_DONE:    http.StatusOK,
}
