/** The files through which the agent informs the trial boot units of `flotilla update init`. Both last one boot. */

/** Touched after every update pass. A trial boot without a recent touch has no agent to evaluate it. */
export const HEARTBEAT_FILE = '/run/flotilla-update.alive'

/** Exists once the booted slot is confirmed, so that the units know it even if /boot is unmounted. */
export const CONFIRMED_FILE = '/run/flotilla-update.confirmed'
