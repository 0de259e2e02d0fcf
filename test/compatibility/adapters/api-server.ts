/** The current API server, as the release's tests call it. */
export { startApiServer } from '../../../api-server/main.ts'
// It calls the server's registry, and must recognize its errors.
export { machineIdentity } from '../../../bin/up/machines.ts'
