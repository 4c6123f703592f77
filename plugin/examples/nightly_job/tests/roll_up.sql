INSERT INTO sales VALUES (1, current_date - 40, 5), (2, current_date - 40, 7), (3, current_date, 1);
CALL roll_up_sales();
DO $$ BEGIN
    ASSERT (SELECT amount FROM daily_sales) = 12;
    ASSERT (SELECT id FROM sales) = 3;
END $$;
