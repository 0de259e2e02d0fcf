/**
 * Selects the A/B slot to boot. GRUB runs this script on real hosts and a POSIX shell runs it in `flotilla up`, so it
 * uses only their common syntax, which has no arithmetic.
 *
 * RAUC writes ORDER, X_OK and X_TRY. PROVEN is the slot with a confirmed release; its boots are not counted, so power
 * loss never causes a rollback. The script needs `load_env` and `save_env`, and sets BOOT.
 */
export const bootChoice = `ORDER="A B"
A_OK=0
A_TRY=0
B_OK=0
B_TRY=0
PROVEN=""
TRIES=3
load_env

BOOT=""
LAST=""
for SLOT in $ORDER; do
  OK=0
  TRY=0
  if [ "$SLOT" = "A" ]; then OK="$A_OK"; TRY="$A_TRY"; fi
  if [ "$SLOT" = "B" ]; then OK="$B_OK"; TRY="$B_TRY"; fi
  if [ "$BOOT" = "" -a "$OK" = "1" ]; then
    if [ "$SLOT" = "$PROVEN" ]; then
      BOOT="$SLOT"
    elif [ "$TRY" -lt "$TRIES" ]; then
      BOOT="$SLOT"
      if [ "$TRY" = "0" ]; then TRY=1
      elif [ "$TRY" = "1" ]; then TRY=2
      elif [ "$TRY" = "2" ]; then TRY=3
      elif [ "$TRY" = "3" ]; then TRY=4
      elif [ "$TRY" = "4" ]; then TRY=5
      elif [ "$TRY" = "5" ]; then TRY=6
      elif [ "$TRY" = "6" ]; then TRY=7
      elif [ "$TRY" = "7" ]; then TRY=8
      else TRY=9
      fi
      if [ "$SLOT" = "A" ]; then A_TRY="$TRY"; else B_TRY="$TRY"; fi
      save_env A_TRY B_TRY
    fi
  fi
  if [ "$OK" = "1" ]; then LAST="$SLOT"; fi
done

# All tries are used up: the last resort is the slot that is last in order, and counting begins again.
if [ "$BOOT" = "" ]; then
  BOOT="$LAST"
  if [ "$BOOT" = "" ]; then BOOT=A; fi
  A_TRY=0
  B_TRY=0
  save_env A_TRY B_TRY
fi
`
