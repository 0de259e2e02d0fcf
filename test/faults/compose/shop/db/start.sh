# Creates the database in an empty volume, and runs the server.
set -eu
options='--no-defaults --datadir=/var/lib/mysql --innodb-log-file-size=8M --skip-name-resolve'
if [ ! -d /var/lib/mysql/wordpress ]; then
  mariadb-install-db $options --skip-test-db --force
  mariadbd $options --bootstrap <<SQL
FLUSH PRIVILEGES;
CREATE DATABASE wordpress;
GRANT ALL ON wordpress.* TO wordpress@'%' IDENTIFIED BY '$DB_PASSWORD';
SQL
fi
exec mariadbd $options
