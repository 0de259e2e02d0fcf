/** The current API server, as the release's tests call it. */
export { startApiServer } from '../../../api-server/main.ts'
