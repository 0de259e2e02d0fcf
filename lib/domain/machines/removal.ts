/** What the API server reports about a machine whose certificate it no longer accepts. */

/**
 * The cause in `details.causes` of a 401 for a machine that a user deleted. A Machine that is merely missing, as after the
 * restore of an older backup, gets a 401 without it.
 */
export const MACHINE_DELETED = 'MachineDeleted'

/** The reason of a Machine's Ready condition when its agent connects with an expired certificate. */
export const CERTIFICATE_EXPIRED = 'CertificateExpired'

export const REJOIN_HINT = 'join again with the command that "flotilla token create" prints'
