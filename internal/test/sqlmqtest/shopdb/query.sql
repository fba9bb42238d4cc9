-- name: CreateOrder :exec
INSERT INTO orders (id) VALUES ($1);

-- name: CreateShipment :exec
INSERT INTO shipments (order_id) VALUES ($1);
