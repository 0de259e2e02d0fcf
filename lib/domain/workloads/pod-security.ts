/** The namespace labels that configure Pod Security Admission. */

export const POD_SECURITY = 'pod-security.kubernetes.io/'
export const ENFORCE_LABEL = `${POD_SECURITY}enforce`
