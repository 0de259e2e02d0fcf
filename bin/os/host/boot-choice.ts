/**
 * Selects the A/B slot to boot. GRUB runs this script on real hosts and a POSIX shell runs it in `flotilla up`, so it
 * uses only their common syntax, which has no arithmetic.
 *
 * RAUC writes ORDER, X_OK and X_TRY. PROVEN is the slot with a confirmed release; its boots are not counted, so power
 * loss never causes a rollback. The script needs `load_env`, `save_env` and GRUBENV, the path of the variables. It sets
 * BOOT, the slot, and BOOT_ARGS, the kernel arguments that describe the choice to the booted system.
 */
export const bootChoice = `ORDER="A B"
A_OK=0
A_TRY=0
B_OK=0
B_TRY=0
PROVEN=""
TRIES=3
BOOT_ARGS=""
if ! load_env --file "$GRUBENV" ORDER A_OK A_TRY B_OK B_TRY PROVEN TRIES; then
  BOOT_ARGS="flotilla.grubenv=unreadable"
fi

BOOT=""
LAST=""
for SLOT in $ORDER; do
  OK=0
  TRY=0
  if [ "$SLOT" = "A" ]; then OK="$A_OK"; TRY="$A_TRY"; fi
  if [ "$SLOT" = "B" ]; then OK="$B_OK"; TRY="$B_TRY"; fi
  if [ "$BOOT" = "" -a "$OK" = "1" ]; then
    # NEXT is TRY + 1. An invalid TRY counts as used up, and an invalid TRIES as 3.
    NEXT=10
    LIMIT=3
    PREVIOUS=0
    for N in 1 2 3 4 5 6 7 8 9; do
      if [ "x$TRY" = "x$PREVIOUS" ]; then NEXT="$N"; fi
      if [ "x$TRIES" = "x$N" ]; then LIMIT="$N"; fi
      PREVIOUS="$N"
    done
    if [ "$SLOT" = "$PROVEN" ]; then
      BOOT="$SLOT"
    elif [ "$NEXT" -le "$LIMIT" ]; then
      if [ "$SLOT" = "A" ]; then A_TRY="$NEXT"; else B_TRY="$NEXT"; fi
      # An attempt that cannot be counted would repeat forever.
      if save_env --file "$GRUBENV" A_TRY B_TRY; then BOOT="$SLOT"; else BOOT_ARGS="flotilla.grubenv=unwritable"; fi
    fi
  fi
  if [ "$OK" = "1" ]; then LAST="$SLOT"; fi
done

if [ "$BOOT" = "" ]; then
  # No attempts are left: boot the last good slot, or else the proven one, and restart the count.
  BOOT=A
  if [ "$PROVEN" = "B" ]; then BOOT=B; fi
  if [ "$LAST" != "" ]; then BOOT="$LAST"; fi
  A_TRY=0
  B_TRY=0
  if [ "$BOOT_ARGS" = "" ]; then save_env --file "$GRUBENV" A_TRY B_TRY; fi
elif [ "$BOOT" != "$PROVEN" -a "$BOOT" != "$LAST" ]; then
  # A trial: the slot is unconfirmed, and there is another one to fall back to.
  BOOT_ARGS="flotilla.trial"
fi
`
