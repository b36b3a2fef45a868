package standings

import (
	"testing"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/part"
)

// A node that was cut off has an old standing, in which a closed question is still open.
func TestCache_RestoredPartNeedsConfirmedStanding(t *testing.T) {
	var cache Cache
	standing := membership.Standing{Topic: "quiz:a", Number: 1, OwnerTerm: 5, Payload: part.EmptyMap}
	first := cache.Intern(time.Now(), &standing)
	if cache.confirmed("quiz:a", 6) != nil {
		t.Error("a standing of term 5 counts as confirmed in term 6")
	}

	standing.OwnerTerm = 6
	if cache.Intern(time.Now(), &standing) != first || cache.confirmed("quiz:a", 6) != first {
		t.Error("the repeated standing is not shared, or not confirmed")
	}
}
