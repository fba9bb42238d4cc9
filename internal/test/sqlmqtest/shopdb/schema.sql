CREATE TABLE orders (id TEXT NOT NULL);
CREATE TABLE shipments (order_id TEXT NOT NULL);
