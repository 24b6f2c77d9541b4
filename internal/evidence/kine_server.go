package evidence

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// defaultKineDatabase is the database that kine uses if its endpoint names none.
const defaultKineDatabase = "kubernetes"

// sqlServer is a PostgreSQL or MySQL server that stores kine's table.
type sqlServer struct {
	kind      string // a Source constant
	address   string // without credentials
	connector driver.Connector
	// incompleteQuery selects the value of Source.Incomplete.
	incompleteQuery string
	notInspected    []string
}

func newPostgreSQLServer(address string, credentials Credentials) (Server, error) {
	config, err := parsePostgreSQLAddress(address, credentials)
	if err != nil {
		return nil, err
	}
	return &sqlServer{
		kind:      SourceKinePostgreSQL,
		address:   fmt.Sprintf("postgres://%s/%s", net.JoinHostPort(config.Host, strconv.Itoa(int(config.Port))), config.Database),
		connector: stdlib.GetConnector(*config),
		incompleteQuery: `SELECT CASE
			WHEN pg_is_in_recovery() THEN 'the server is a replica, which might lag behind the primary'
			WHEN row_security_active('kine') THEN 'row-level security might hide rows from this user'
			ELSE '' END`,
		notInspected: []string{"dead tuples", "planner statistics", "PostgreSQL's WAL", "replicas"},
	}, nil
}

// parsePostgreSQLAddress selects the same database and TLS mode as kine.
func parsePostgreSQLAddress(address string, credentials Credentials) (*pgx.ConnConfig, error) {
	u, err := parseServerURL(address)
	if err != nil {
		return nil, err
	}
	// Validate the files here, because the driver's error quotes the address and is discarded.
	if _, err := credentials.loadTLSConfig(); err != nil {
		return nil, err
	}
	u.Path = "/" + strings.ToLower(cmp.Or(strings.TrimPrefix(u.Path, "/"), defaultKineDatabase))
	query := u.Query()
	for name, value := range map[string]string{
		"sslrootcert": credentials.CAFile, "sslcert": credentials.CertFile, "sslkey": credentials.KeyFile,
		"user": credentials.User, "password": credentials.Password,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if credentials.hasTLSFiles() && !query.Has("sslmode") {
		query.Set("sslmode", "verify-full")
	}
	u.RawQuery = strings.ReplaceAll(query.Encode(), "+", "%20") // a PostgreSQL URL has no + escape
	config, err := pgx.ParseConfig(u.String())
	if err != nil {
		return nil, errors.New("the PostgreSQL address is invalid; check its port, its parameters and the files that they name")
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, serverTimeout)
	// Named prepared statements would outlive the transaction behind a connection pooler.
	config.DefaultQueryExecMode = pgx.QueryExecModeDescribeExec
	return config, nil
}

func newMySQLServer(dsn string, credentials Credentials) (Server, error) {
	config, err := parseMySQLAddress(dsn, credentials)
	if err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	return &sqlServer{
		kind:      SourceKineMySQL,
		address:   fmt.Sprintf("mysql://%s(%s)/%s", config.Net, config.Addr, config.DBName),
		connector: connector,
		// The variable is a number in MySQL and an enumeration in recent MariaDB versions.
		incompleteQuery: `SELECT CASE WHEN CAST(@@global.read_only AS CHAR) IN ('0', 'OFF') THEN ''
			ELSE 'the server is read-only, so it might be a replica that lags behind the primary' END`,
		notInspected: []string{"free InnoDB pages", "undo and redo logs", "binary logs", "replicas"},
	}, nil
}

// parseMySQLAddress parses the part of kine's endpoint after mysql://, which is not a URL.
func parseMySQLAddress(dsn string, credentials Credentials) (*mysql.Config, error) {
	config, err := mysql.ParseDSN(dsn)
	// If the slash before the database is missing, the driver splits at a slash in the password.
	// If the @ is missing, the password becomes part of the network name.
	if err != nil || strings.Contains(dsn[strings.LastIndex(dsn, "/")+1:], "@") ||
		strings.Contains(config.Net, ":") || hasPasswordParameter(config.Addr+config.DBName) {
		return nil, errors.New("the MySQL address is invalid; use mysql://USER@tcp(HOST:PORT)/DATABASE")
	}
	if credentials.hasTLSFiles() {
		if config.TLS, err = credentials.loadTLSConfig(); err != nil {
			return nil, err
		}
		config.AllowFallbackToPlaintext = false
	}
	config.User = cmp.Or(credentials.User, config.User)
	config.Passwd = cmp.Or(credentials.Password, config.Passwd)
	config.DBName = cmp.Or(config.DBName, defaultKineDatabase)
	config.Logger = &mysql.NopLogger{}
	// The driver runs unknown parameters as SET statements. Replace them, and override a server
	// default that would truncate the result.
	config.Params = map[string]string{"sql_select_limit": strconv.FormatUint(math.MaxUint64, 10)}
	return config, nil
}

func (s *sqlServer) String() string { return s.address }

func (s *sqlServer) Scan(ctx context.Context, o Options) (Evidence, error) {
	db := sql.OpenDB(s.connector)
	defer func() { _ = db.Close() }()
	connectCtx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	if err := db.PingContext(connectCtx); err != nil {
		return Evidence{}, fmt.Errorf("connecting to the database: %s; use the endpoint and certificates that kine uses", flattenError(err))
	}
	count := newCounter(o)
	source, err := s.countRows(ctx, db, count, o.Progress)
	if err != nil {
		return Evidence{}, fmt.Errorf("reading the kine table: %w; check the database name and the user's SELECT privilege", err)
	}
	return count.finishScan(source)
}

// flattenError formats err on one line. The PostgreSQL driver adds a line for each connection
// attempt, and the attempts with and without TLS usually fail for the same reason.
func flattenError(err error) string {
	return strings.Join(slices.Compact(strings.Split(err.Error(), "\n\t")), " ")
}

func (s *sqlServer) countRows(ctx context.Context, db *sql.DB, count *counter, progress Progress) (Source, error) {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	if err != nil {
		return Source{}, err
	}
	defer func() { _ = tx.Rollback() }()
	source, err := count.countKineRows(ctx, tx, progress)
	if err != nil {
		return Source{}, err
	}
	source.Kind, source.NotInspected = s.kind, s.notInspected
	err = tx.QueryRowContext(ctx, s.incompleteQuery).Scan(&source.Incomplete)
	return source, err
}
