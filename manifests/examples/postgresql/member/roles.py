"""Makes the roles match the Secrets, also in a database that was restored from a backup with other passwords."""
from psycopg2.extensions import cursor as Cursor, encrypt_password
from psycopg2.sql import SQL, Identifier


def ensure_role(cursor: Cursor, name: str, password: str, options: str = "") -> None:
    cursor.execute("SELECT FROM pg_roles WHERE rolname = %s", [name])
    verb = "ALTER" if cursor.rowcount else "CREATE"
    statement = SQL("{} ROLE {} LOGIN {} PASSWORD %s").format(SQL(verb), Identifier(name), SQL(options))
    # The server may log the statement.
    cursor.execute(statement, [encrypt_password(password, name, cursor, "scram-sha-256")])


def ensure_roles(cursor: Cursor, passwords: dict[str, str], application: dict[str, str]) -> None:
    # No standby can confirm a commit before it can log in.
    cursor.execute("SET synchronous_commit = local")
    owner, database = application["PGUSER"], application["PGDATABASE"]
    ensure_role(cursor, "postgres", passwords["postgres"])
    ensure_role(cursor, "replicator", passwords["replicator"], "REPLICATION")
    ensure_role(cursor, owner, application["PGPASSWORD"])
    cursor.execute("SELECT FROM pg_database WHERE datname = %s", [database])
    if not cursor.rowcount:
        cursor.execute(SQL("CREATE DATABASE {} OWNER {}").format(Identifier(database), Identifier(owner)))
